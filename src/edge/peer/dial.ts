// Opens outgoing WebSocket connections to other brokers.

import { connect } from 'node:net'
import type { Clock, Random } from '../../core/ports/index.ts'
import { classifyTlsError } from '../host/index.ts'
import { DialerHandshake } from './trust/handshake.ts'
import { type RequestedChannel, isTlsOrLoopback, type KnownPeerAddress, type PeerIdentity } from './trust/hello.ts'
import { PeerCloseCode, type PeerCloseReason } from './close-reason.ts'
import { EphemeralKeyExchange } from './trust/frame-cipher.ts'
import { PeerSocket, type RawPeerSocket, type PeerSocketOwner } from './socket.ts'

export const PEER_PATH = '/v1/peer'
export const PEER_PROTOCOL = 'naru.peer'

const CONNECTION_FAILED = 'the connection failed or was lost'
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
}

/** Opens one channel to the broker at `address`. Frames are encrypted unless the address is loopback or uses TLS. */
export function dialPeer(
  deps: PeerDialDeps,
  self: PeerIdentity,
  address: string,
  channel: RequestedChannel,
  owner: PeerSocketOwner,
): PeerSocket {
  const { clock, random, tls } = deps
  const options = { protocols: [PEER_PROTOCOL], ...(tls && { tls: tls() }) }
  const raw = new WebSocket(socketUrl(address), options as unknown as string[])
  raw.binaryType = 'arraybuffer'
  const exchange = isTlsOrLoopback(address) ? null : new EphemeralKeyExchange()
  const dialing = new DialerHandshake(self, deps.currentSecrets(), channel, generateNonce(random), exchange)
  const socket = new PeerSocket(adaptWebSocket(raw), dialing, owner, clock.monotonic())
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
export function performPeerIntroduction(
  deps: PeerDialDeps,
  self: PeerIdentity,
  address: string,
): Promise<PeerIntroductionResult> {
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
    const cancel = clock.wakeAt(clock.monotonic() + INTRODUCTION_TIMEOUT_MS, () => {
      socket.close({ code: PeerCloseCode.late, reason: `no response within ${INTRODUCTION_TIMEOUT_MS} ms` })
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
function socketUrl(address: string): string {
  const url = new URL(PEER_PATH, address)
  url.protocol = url.protocol === 'https:' ? 'wss:' : 'ws:'
  return url.href
}

function adaptWebSocket(raw: WebSocket): RawPeerSocket {
  return {
    sendText: (text) => raw.send(text),
    sendBytes(bytes) {
      if (raw.readyState !== WebSocket.OPEN) return false
      raw.send(bytes as Uint8Array<ArrayBuffer>)
      return true
    },
    bufferedBytes: () => raw.bufferedAmount,
    close: (code, reason) => raw.close(code, reason),
    remoteAddress: '',
  }
}

/**
 * Resolves to true if the host refuses TCP connections to `address`, which proves that no broker is listening there.
 * False is inconclusive, because a host that is down or partitioned does not respond at all.
 */
export function isConnectionRefused(address: string): Promise<boolean> {
  const { hostname, port, protocol } = new URL(address)
  const portNumber = Number(port) || (protocol === 'https:' ? 443 : 80)
  return new Promise((resolve) => {
    const socket = connect({ host: hostname.replace(/^\[|\]$/g, ''), port: portNumber, timeout: PROBE_TIMEOUT_MS })
    const end = (isRefused: boolean): void => {
      socket.destroy()
      resolve(isRefused)
    }
    socket.once('connect', () => end(false))
    socket.once('timeout', () => end(false))
    socket.once('error', (error: NodeJS.ErrnoException) => end(error.code === 'ECONNREFUSED'))
  })
}
