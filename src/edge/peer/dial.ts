// Opens outgoing WebSocket connections to other brokers.

import type { Clock, Random } from '../../core/foundation/ports/index.ts'
import { classifyTlsError } from '../host/index.ts'
import { DialerHandshake } from './trust/handshake.ts'
import { type RequestedPeerChannel, isTlsOrLoopback, type KnownPeerAddress, type PeerIdentity } from './trust/hello.ts'
import { PeerCloseCode, type PeerCloseReason } from './close-reason.ts'
import { EphemeralKeyExchange } from './trust/frame-cipher.ts'
import { needsDnsLookup, type PeerResolver, portOf, probeTcp, systemResolver } from './resolver.ts'
import { PeerSocket, type RawPeerSocket, type PeerSocketOwner } from './socket.ts'

export const PEER_PATH = '/v1/peer'
export const PEER_PROTOCOL = 'naru.peer'

const CONNECTION_FAILED = 'the connection failed or was lost'
/** The WebSocket close code of a connection that failed without a close frame. */
const ABNORMAL_CLOSURE = 1006
const INTRODUCTION_TIMEOUT_MS = 5_000
/** Timeout for a TCP probe. It can be short, because a refused connection takes only one round trip. */
const PROBE_TIMEOUT_MS = 500

export interface PeerDialDeps {
  readonly clock: Clock
  readonly random: Random
  /** Returns the current cluster secrets, primary first. It is called for each connection. See cluster-secret.ts. */
  currentSecrets(): readonly string[]
  /** Returns the client certificate and trusted CAs for each connection. If null, only the system's CAs are trusted. */
  readonly tls: (() => Bun.TLSOptions) | null
  /** Defaults to the system's DNS resolver. */
  readonly resolver?: PeerResolver
}

/** Opens one channel to the broker at `address`. Frames are encrypted unless the address is loopback or uses TLS. */
export function dialPeer(
  deps: PeerDialDeps,
  self: PeerIdentity,
  address: string,
  channel: RequestedPeerChannel,
  owner: PeerSocketOwner,
): PeerSocket {
  const { clock, random, tls, resolver = systemResolver } = deps
  const exchange = isTlsOrLoopback(address) ? null : new EphemeralKeyExchange()
  const dialing = new DialerHandshake(self, deps.currentSecrets(), channel, generateNonce(random), exchange)
  const connection = new OutgoingWebSocket()
  const socket = new PeerSocket(connection, dialing, owner, clock.monotonic())
  const url = socketUrl(address)
  const open = (target: URL, options: Bun.WebSocketOptions): void => {
    const raw = connection.open(target, { ...options, protocols: [PEER_PROTOCOL] })
    if (raw === null) return
    raw.addEventListener('open', () => raw.send(dialing.hello))
    raw.addEventListener('message', ({ data }: MessageEvent<string | ArrayBuffer>) => {
      if (typeof data === 'string') socket.onText(data, clock.monotonic())
      else socket.onBinary(new Uint8Array(data), clock.monotonic())
    })
    let failure = CONNECTION_FAILED
    raw.addEventListener('error', (event) => {
      failure = describeDialError(address, (event as ErrorEvent).error)
    })
    raw.addEventListener('close', ({ code, reason }) => {
      socket.markClosed({ code, reason: reason === '' ? failure : reason })
    })
  }
  if (needsDnsLookup(url)) {
    resolver.resolve(url).then(
      (target) => open(target, { headers: { host: url.host }, tls: { ...tls?.(), serverName: url.hostname } }),
      () => socket.markClosed({ code: ABNORMAL_CLOSURE, reason: `the host name ${url.hostname} does not resolve` }),
    )
  } else open(url, { ...(tls && { tls: tls() }) })
  return socket
}

/** Explains for the operator why a connection to the broker at `address` failed. */
function describeDialError(address: string, error: unknown): string {
  const tls = classifyTlsError(error)
  if (tls !== null) return `TLS: ${tls.cause}${tls.kind === 'unknown-ca' ? '. Add that CA to --tls-ca.' : ''}`
  const isReset = error instanceof Error && 'code' in error && error.code === 'ECONNRESET'
  if (!isReset) return CONNECTION_FAILED
  return address.startsWith('https:')
    ? `${CONNECTION_FAILED}. If that broker has --tls-client-ca, it may have rejected the certificate of this broker.`
    : `${CONNECTION_FAILED}. If that broker uses TLS, use its https:// address.`
}

export type PeerIntroductionResult =
  | { kind: 'met'; peer: PeerIdentity; peers: readonly KnownPeerAddress[] }
  | { kind: 'refused'; refused: PeerCloseReason }

/** Exchanges identities with the broker at `address`, receives its list of known peers, and closes the connection. */
export function exchangePeerIdentities(
  deps: PeerDialDeps,
  self: PeerIdentity,
  address: string,
  handshakeTimeoutMs = 0,
): Promise<PeerIntroductionResult> {
  const timeoutMs = Math.max(INTRODUCTION_TIMEOUT_MS, handshakeTimeoutMs)
  return new Promise((resolve) => {
    const { clock } = deps
    const socket = dialPeer(deps, self, address, 'introduce', {
      onEstablished(met, { peer, peers }) {
        resolve({ kind: 'met', peer, peers })
        met.close({ code: 1000, reason: '' })
      },
      onMessage() {},
      onClosed(_, refused) {
        cancel()
        resolve({ kind: 'refused', refused })
      },
    })
    const cancel = clock.wakeAt(clock.monotonic() + timeoutMs, () => {
      socket.close({ code: PeerCloseCode.late, reason: `no response within ${timeoutMs} ms` })
    })
  })
}

/** Returns 32 random bytes as a hex string. */
export function generateNonce(random: Random): string {
  const bytes = new Uint8Array(32)
  random.fill(bytes)
  return bytes.toHex()
}

/** Converts a broker's HTTP or HTTPS address to the URL of its peer WebSocket endpoint. */
function socketUrl(address: string): URL {
  const url = new URL(PEER_PATH, address)
  url.protocol = url.protocol === 'https:' ? 'wss:' : 'ws:'
  return url
}

/** An outgoing WebSocket that opens once its host name has been resolved. */
class OutgoingWebSocket implements RawPeerSocket {
  readonly remoteAddress = ''
  #raw: WebSocket | null = null
  #isClosed = false

  /** Starts connecting. Returns null if the socket has already been closed. */
  open(url: URL, options: Bun.WebSocketOptions): WebSocket | null {
    if (this.#isClosed) return null
    this.#raw = new WebSocket(url, options as unknown as string[])
    this.#raw.binaryType = 'arraybuffer'
    return this.#raw
  }

  sendText(text: string): void {
    this.#raw?.send(text)
  }

  sendBytes(bytes: Uint8Array): boolean {
    if (this.#raw?.readyState !== WebSocket.OPEN) return false
    this.#raw.send(bytes as Uint8Array<ArrayBuffer>)
    return true
  }

  bufferedBytes(): number {
    return this.#raw?.bufferedAmount ?? 0
  }

  close(code: number, reason: string): void {
    this.#isClosed = true
    this.#raw?.close(code, reason)
  }
}

/**
 * Resolves to true if the host refuses TCP connections to `address`, which proves that no broker is listening there.
 * False is inconclusive, because a host that is down or partitioned does not respond at all.
 */
export async function isConnectionRefused(address: string, resolver = systemResolver): Promise<boolean> {
  return (await probeAddress(address, resolver, PROBE_TIMEOUT_MS)) === 'ECONNREFUSED'
}

/** Opens and closes a TCP connection to a broker. Resolves to `connected`, or to the reason for the failure. */
export async function probeAddress(address: string, resolver: PeerResolver, timeoutMs: number): Promise<string> {
  const url = await resolver.resolve(new URL(address)).catch(() => null)
  return url === null ? 'ENOTFOUND' : probeTcp(url.hostname.replace(/^\[|\]$/g, ''), portOf(url), timeoutMs)
}
