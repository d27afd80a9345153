// The reasons for closing a connection between brokers. The peer receives a WebSocket close code and a text of at most
// 123 bytes that includes the remedy.

export interface PeerCloseReason {
  readonly code: number
  readonly reason: string
  /**
   * True if the peer that sent this close reason has proved that it knows the cluster secret. If it is not true, the
   * close code may be forged.
   */
  readonly isProven?: boolean
  /** True if this broker closed the socket because the peer belongs to another cluster. This field is never sent. */
  readonly isOtherCluster?: boolean
}

export const PeerCloseCode = {
  restart: 1012,
  busy: 1013,
  malformed: 4400,
  secret: 4401,
  late: 4408,
  identity: 4409,
  /** The broker connected to itself. */
  self: 4411,
  /** A newer connection replaced this one. */
  replaced: 4410,
  /**
   * The node id is registered to a different data directory, and the broker that owns that directory is not connected.
   */
  absent: 4412,
  /** The other side has an empty data folder and no cluster yet. */
  empty: 4404,
  version: 4426,
  /** The connection crosses a network but uses neither TLS nor frame encryption. */
  insecure: 4495,
} as const

const CLOSE_CODE_NAMES: ReadonlyMap<number, string> = new Map(
  Object.entries(PeerCloseCode).map(([name, code]) => [code, name]),
)

/** Returns the name of the close code for metric labels and log events, or `broken` if the code is unknown. */
export function closeCodeName({ code }: PeerCloseReason): string {
  return CLOSE_CODE_NAMES.get(code) ?? 'broken'
}

/** Returns true if a retry cannot succeed until an operator changes the configuration. */
export function needsConfigChange({ code }: PeerCloseReason): boolean {
  return (
    code === PeerCloseCode.secret ||
    code === PeerCloseCode.identity ||
    code === PeerCloseCode.version ||
    code === PeerCloseCode.insecure
  )
}

/** Returns true if the broker can join under its node id only after an operator has run `naru cluster replace`. */
export function needsBrokerReplacement({ code }: PeerCloseReason): boolean {
  return code === PeerCloseCode.absent
}

/**
 * Returns true if the rejection should abort the broker's startup. Only an authenticated peer can cause this, so that
 * an unrelated process at a seed address cannot stop a healthy broker.
 */
export function isFatalRejection(refused: PeerCloseReason): boolean {
  return refused.isProven === true && needsConfigChange(refused)
}

/**
 * Returns true if an authenticated peer cannot decide yet whether to accept this broker. A retry in a few seconds will
 * get a decision.
 */
export function isAdmissionDecisionPending({ code, isProven }: PeerCloseReason): boolean {
  return isProven === true && code === PeerCloseCode.busy
}

/** A WebSocket close reason is limited to 123 bytes. The reasons are ASCII, so each character is one byte. */
const REASON_CHARS_MAX = 123

export function truncateCloseReason(reason: string): string {
  return reason.slice(0, REASON_CHARS_MAX)
}

/**
 * Makes untrusted text safe for a terminal or log by escaping control characters (C0, DEL, C1), line separators and
 * bidirectional marks as `\uXXXX`.
 */
export function escapeUnprintable(text: string): string {
  return text.replace(
    /[\p{Cc}\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/gu,
    (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`,
  )
}
