// Sends the records of a queue to an HTTP endpoint. The implementation encodes and signs each request, and enforces the
// operator's address policy.

export interface PushSender {
  /**
   * Checks a URL against the address policy without connecting to it. Resolves to the reason if the URL is denied, and
   * to null otherwise. `brokerUrls` are the addresses of the cluster's brokers, which are always denied.
   */
  check(url: string, brokerUrls: readonly string[]): Promise<string | null>
  /** Sends one record. Resolves within `timeoutMs`, and never rejects. */
  send(request: PushRequest): Promise<PushResult>
}

export interface PushRequest {
  readonly url: string
  readonly timeoutMs: number
  /** Set if the sender must not repeat the request, even when its connection closes without a response. */
  readonly isSentOnce?: boolean
  readonly format: 'value' | 'record' | 'cloudevents'
  readonly headers: readonly { readonly name: string; readonly value: string }[]
  /** The signing secrets. The request carries one signature for each. */
  readonly secrets: readonly string[]
  /** Returns the addresses of the cluster's brokers, which are always denied. */
  readonly brokerUrls: () => readonly string[]
  /** Identifies the record. It is the same for every attempt. */
  readonly messageId: string
  readonly topic: string
  readonly queue: string
  readonly partition: number
  readonly offset: number
  readonly attempt: number
  /** Present if a user asked for the request, so that it is not a delivery of the queue. */
  readonly trigger?: 'test' | 'resend'
  /** A batch in the storage format that contains the record. */
  readonly batch: Uint8Array
}

/** The result of a push request. A `reason` never contains the path or query of the URL, or a header value. */
export type PushResult =
  /**
   * `retryAfterMs` is the delay in the `Retry-After` header, or null if there is no valid one. `body` is the start of
   * the response body, and is absent if none has arrived. It can contain the request's credentials.
   */
  | {
      readonly kind: 'response'
      readonly status: number
      readonly retryAfterMs: number | null
      readonly body?: Uint8Array
    }
  /** The endpoint may have received the request, but no valid response arrived in time. */
  | { readonly kind: 'no-response'; readonly reason: string }
  /** The request was not sent, because name resolution, the connection or the TLS handshake failed. */
  | { readonly kind: 'unreachable'; readonly reason: string }
  /** The request was not sent, because the address policy denies the URL. */
  | { readonly kind: 'denied'; readonly reason: string }

const NOT_SUPPORTED = 'this broker does not send push requests'

/** A sender that denies every URL. */
export const NO_PUSH_SENDER: PushSender = {
  check: () => Promise.resolve(NOT_SUPPORTED),
  send: () => Promise.resolve({ kind: 'denied', reason: NOT_SUPPORTED }),
}
