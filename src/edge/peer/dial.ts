// A socket to another broker, opened from here.

import { connect } from 'node:net'
import type { Clock, Random } from '../../core/ports/index.ts'
import { Dialing } from './trust/handshake.ts'
import { type HelloLane, isSafeAddress, type KnownPeer, type PeerIdentity } from './trust/hello.ts'
import { CloseCode, type Refused } from './refused.ts'
import { Exchange } from './trust/seal.ts'
import { PeerSocket, type RawSocket, type SocketOwner } from './socket.ts'

export const PEER_PATH = '/v1/peer'
export const PEER_PROTOCOL = 'naru.peer'

const INTRODUCTION_MS = 5_000
/** A refusal takes one round trip. */
const PROBE_MS = 500

export interface DialWorld {
  readonly clock: Clock
  readonly random: Random
  /** Of the cluster, the one that this broker proves with first: cluster-secret.ts. Asked for each connection. */
  secretsNow(): readonly string[]
  /** What is shown to other brokers by TLS, and whom they may be, asked for each connection. Null: only by the system's authorities. */
  readonly tls: (() => Bun.TLSOptions) | null
}

/** Opens a lane, which is sealed where others can reach what is sent. */
export function dial(
  world: DialWorld,
  self: PeerIdentity,
  address: string,
  lane: HelloLane,
  owner: SocketOwner,
): PeerSocket {
  const { clock, random, tls } = world
  const options = { protocols: [PEER_PROTOCOL], ...(tls && { tls: tls() }) }
  const raw = new WebSocket(socketUrl(address), options as unknown as string[])
  raw.binaryType = 'arraybuffer'
  const exchange = isSafeAddress(address) ? null : new Exchange()
  const dialing = new Dialing(self, world.secretsNow(), lane, nonceOf(random), exchange)
  const socket = new PeerSocket(rawOf(raw), dialing, owner, clock.monotonic())
  raw.addEventListener('open', () => raw.send(dialing.hello))
  raw.addEventListener('message', ({ data }: MessageEvent<string | ArrayBuffer>) => {
    if (typeof data === 'string') socket.text(data, clock.monotonic())
    else socket.bytes(new Uint8Array(data), clock.monotonic())
  })
  raw.addEventListener('close', ({ code, reason }) => {
    socket.closed({ code, reason: reason === '' ? 'the connection failed or was lost' : reason })
  })
  return socket
}

export type Introduction =
  { kind: 'met'; peer: PeerIdentity; peers: readonly KnownPeer[] } | { kind: 'refused'; refused: Refused }

/** Asks who is at an address, and says who asks. */
export function introduce(world: DialWorld, self: PeerIdentity, address: string): Promise<Introduction> {
  return new Promise((resolve) => {
    const { clock } = world
    const socket = dial(world, self, address, 'introduce', {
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
    const cancel = clock.wakeAt(clock.monotonic() + INTRODUCTION_MS, () => {
      socket.close({ code: CloseCode.late, reason: `no response within ${INTRODUCTION_MS} ms` })
    })
  })
}

/** Never the same twice. */
export function nonceOf(random: Random): string {
  const bytes = new Uint8Array(32)
  random.fill(bytes)
  return bytes.toHex()
}

/** `http://host:port` as a WebSocket's address. */
function socketUrl(address: string): string {
  const url = new URL(PEER_PATH, address)
  url.protocol = url.protocol === 'https:' ? 'wss:' : 'ws:'
  return url.href
}

function rawOf(raw: WebSocket): RawSocket {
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
 * Whether the operating system at the address refuses connections: no process listens there any more. A host that is down or cut off
 * says nothing and proves nothing, so false also means that nothing is known.
 */
export function isRefusedAt(address: string): Promise<boolean> {
  const { hostname, port, protocol } = new URL(address)
  const portNumber = Number(port) || (protocol === 'https:' ? 443 : 80)
  return new Promise((resolve) => {
    const socket = connect({ host: hostname.replace(/^\[|\]$/g, ''), port: portNumber, timeout: PROBE_MS })
    const end = (isRefused: boolean): void => {
      socket.destroy()
      resolve(isRefused)
    }
    socket.once('connect', () => end(false))
    socket.once('timeout', () => end(false))
    socket.once('error', (error: NodeJS.ErrnoException) => end(error.code === 'ECONNREFUSED'))
  })
}
