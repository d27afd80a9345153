// Tests which peer connections are rejected and with which close code and reason. Uses real sockets and a scripted
// client.

import { describe, expect, test } from 'bun:test'
import { createHmac } from 'node:crypto'
import { systemClock, cryptoRandom } from '../../../src/edge/host/index.ts'
import { DialerHandshake } from '../../../src/edge/peer/trust/handshake.ts'
import type { RequestedPeerChannel, PeerIdentity } from '../../../src/edge/peer/trust/hello.ts'
import { PEER_FRAME_BYTES_MAX } from '../../../src/edge/peer/peer-message-assembler.ts'
import { exchangePeerIdentities, PEER_PATH } from '../../../src/edge/peer/index.ts'
import { TEST_CLUSTER_ID, type PeerNode, TEST_CLUSTER_SECRET, waitForCondition, withPeerNodes } from './peer-rig.ts'
import { TEST_TIMEOUT_MS } from '../../support/test-timeout.ts'

const UNKNOWN_PEER: PeerIdentity = {
  clusterId: TEST_CLUSTER_ID,
  nodeId: 7,
  directoryId: 'folder-7',
  address: 'http://127.0.0.1:1',
}
const NONCE = 'n'.repeat(64)

interface SocketTranscript {
  texts: string[]
  code: number
  reason: string
}

/**
 * Opens a socket, sends `first` and replies to each message with the result of `answer`. Resolves when the socket
 * closes.
 */
function runScriptedClient(
  node: PeerNode,
  first: string | Uint8Array,
  answer: (text: string) => string | Uint8Array | null,
): Promise<SocketTranscript> {
  return new Promise((resolve) => {
    const url = node.address.replace('http', 'ws') + PEER_PATH
    const socket = new WebSocket(url, ['naru.peer'])
    const texts: string[] = []
    socket.addEventListener('open', () => socket.send(first))
    socket.addEventListener('message', ({ data }: MessageEvent<string>) => {
      texts.push(data)
      const said = answer(data)
      if (said !== null) socket.send(said)
    })
    socket.addEventListener('close', ({ code, reason }) => resolve({ texts, code, reason }))
  })
}

function handshake(
  node: PeerNode,
  self: PeerIdentity,
  secret = TEST_CLUSTER_SECRET,
  lane: RequestedPeerChannel = 'control',
): Promise<SocketTranscript> {
  const dialing = new DialerHandshake(self, [secret], lane, NONCE)
  return runScriptedClient(node, dialing.hello, (text) => {
    const step = dialing.receive(text)
    return step.kind === 'send' ? step.text : null
  })
}

/** Completes a handshake on the control channel and then sends `frame`. */
function sendAfterHandshake(node: PeerNode, frame: Uint8Array | string): Promise<SocketTranscript> {
  const dialing = new DialerHandshake(UNKNOWN_PEER, [TEST_CLUSTER_SECRET], 'control', NONCE)
  return runScriptedClient(node, dialing.hello, (text) => {
    const step = dialing.receive(text)
    return step.kind === 'send' ? step.text : frame
  })
}

const hello = (more: object) =>
  JSON.stringify({ kind: 'hello', versions: [2, 1], lane: 'control', ...UNKNOWN_PEER, nonce: NONCE, ...more })

/** Computes the dialer's proof without validating the challenge. */
function dialerProof(said: string, challenge: string): string {
  return createHmac('sha256', TEST_CLUSTER_SECRET).update(`naru peer dialer\n${said}\n${challenge}`).digest('hex')
}

describe('accepting broker', () => {
  const first: [string, string | Uint8Array, number, string][] = [
    ['garbage', 'GET / HTTP/1.1', 4400, 'hello message of the handshake is malformed'],
    ['JSON of another kind', '{"op":"hello"}', 4400, 'hello message of the handshake is malformed'],
    ['binary', new Uint8Array([0, 1, 2]), 4400, 'before the handshake finished'],
    [
      'a hello with only newer protocol versions',
      hello({ versions: [3, 4] }),
      4426,
      'peer protocol 2 is required, but 3, 4 was offered: run the same version',
    ],
    ['a hello for an unknown channel', hello({ lane: 'express' }), 4400, 'hello message of the handshake is malformed'],
    ['a hello with an invalid node id', hello({ nodeId: 0 }), 4400, 'hello message of the handshake is malformed'],
    ['an oversized hello', `{"kind":"hello","nonce":"${'x'.repeat(300_000)}"}`, 4400, 'handshake only'],
  ]
  test.each(first)('a broker closes an incoming peer connection if the first message is %s', (_, said, code, reason) =>
    withPeerNodes(async (make) => {
      const closed = await runScriptedClient(make(1).start(), said, () => null)
      expect(closed.code).toBe(code)
      expect(closed.reason).toContain(reason)
      expect(closed.texts).toEqual([])
    }),
  )

  test("a broker rejects a peer with the wrong secret without revealing that the peer's cluster id also differs", () =>
    withPeerNodes(async (make) => {
      const node = make(1).start()
      const wrong = runScriptedClient(node, hello({ clusterId: 'other' }), () => 'a'.repeat(64))
      expect(await wrong).toMatchObject({ code: 4401, reason: expect.stringContaining('--cluster-secret-file') })
      expect(node.transport.upCount).toBe(0)
    }))

  const identities: [string, Partial<PeerIdentity>, number, string][] = [
    ['a broker of another cluster', { clusterId: 'cluster-b' }, 4409, 'this data folder is in cluster'],
    [
      'a broker that requests a channel without a cluster id',
      { clusterId: null },
      4409,
      'this data folder is in cluster',
    ],
    ['a broker without a directory id', { directoryId: null }, 4400, 'data directory id'],
    ['a broker with the same node id as the acceptor', { nodeId: 1 }, 4409, 'use another --node-id'],
    ['a broker whose node id is registered to another data folder', { nodeId: 5 }, 4412, 'naru cluster replace 5'],
    ['the broker itself', { nodeId: 1, directoryId: 'folder-1' }, 4411, 'itself'],
  ]
  test.each(identities)('a broker rejects a peer handshake from %s', (_, identity, code, reason) =>
    withPeerNodes(async (make) => {
      const node = make(1, { directoryOf: (nodeId) => (nodeId === 5 ? 'folder-5' : null) }).start()
      const text = hello(identity)
      const said = await runScriptedClient(node, text, (heard) =>
        heard.startsWith('{') ? dialerProof(text, heard) : 'ready',
      )
      expect(said.code).toBe(code)
      expect(said.reason).toContain(reason)
      expect(said.reason.length).toBeLessThanOrEqual(123)
    }),
  )

  test('a broker rejects a peer whose node id is already in use by a connected peer with a different data folder', () =>
    withPeerNodes(async (make) => {
      const node = make(1).start()
      const two = make(2, { seeds: [node.address] }).start()
      await waitForCondition(() => node.transport.upCount === 1 && two.transport.upCount === 1)
      const said = await handshake(node, { ...UNKNOWN_PEER, nodeId: 2 })
      expect(said).toMatchObject({
        code: 4409,
        reason: expect.stringContaining('node id 2 belongs to another data folder'),
      })
      expect(node.transport.upCount).toBe(1)
    }))

  const frames: [string, Uint8Array | string, string][] = [
    ['a text frame', 'hello again', 'handshake only'],
    ['an oversized frame', new Uint8Array(PEER_FRAME_BYTES_MAX + 1), 'a frame exceeds the limit'],
    ['a truncated frame', new Uint8Array(1), 'frame header is invalid'],
    ['an unknown subject', new Uint8Array([77, 1, 0]), 'run the same version'],
    ['unknown flags', new Uint8Array([0, 2, 0]), 'frame header is invalid'],
  ]
  test.each(frames)(
    'a broker closes an established peer channel with code 4400 if it receives %s',
    (_, frame, reason) =>
      withPeerNodes(async (make) => {
        const said = await sendAfterHandshake(make(1).start(), frame)
        expect(said.code).toBe(4400)
        expect(said.reason).toContain(reason)
      }),
  )
})

describe('dialing broker', () => {
  const world = { clock: systemClock, random: cryptoRandom, currentSecrets: () => [TEST_CLUSTER_SECRET], tls: null }
  const joiner: PeerIdentity = { clusterId: null, nodeId: 7, directoryId: null, address: 'http://127.0.0.1:1' }

  test('connecting to a peer fails with close code 4401 if the peer has a different cluster secret', () =>
    withPeerNodes(async (make) => {
      const node = make(1, { currentSecrets: () => ['another secret than theirs'] }).start()
      const met = await exchangePeerIdentities(world, joiner, node.address)
      expect(met).toMatchObject({ kind: 'refused', refused: { code: 4401 } })
    }))

  test('connecting to a peer fails with close code 4409 if the peer belongs to a different cluster', () =>
    withPeerNodes(async (make) => {
      const node = make(1).start()
      const met = await exchangePeerIdentities(
        world,
        { ...joiner, clusterId: 'cluster-b', directoryId: 'f' },
        node.address,
      )
      expect(met).toMatchObject({ kind: 'refused', refused: { code: 4409 } })
    }))

  test('a connecting broker reports a connection failure if no broker listens at the address', async () => {
    const met = await exchangePeerIdentities(world, joiner, 'http://127.0.0.1:1')
    expect(met).toMatchObject({ kind: 'refused', refused: { reason: expect.stringContaining('connection failed') } })
  })

  test('a connecting broker receives the cluster id and the peer list before it has joined the cluster', () =>
    withPeerNodes(async (make) => {
      const node = make(1).start()
      const other = make(2, { seeds: [node.address] }).start()
      await waitForCondition(() => node.transport.upCount === 1)
      const met = await exchangePeerIdentities(world, joiner, node.address)
      expect(met).toEqual({
        kind: 'met',
        peer: {
          clusterId: TEST_CLUSTER_ID,
          nodeId: 1,
          directoryId: 'folder-1',
          address: node.address,
          processId: expect.any(String),
        },
        peers: [{ nodeId: 2, address: other.address }],
      })
      expect(node.transport.upCount).toBe(1)
    }))

  test('a connecting broker logs a rejection if its cluster secret is wrong, and connects after a restart with the right one', () =>
    withPeerNodes(async (make) => {
      const node = make(1).start()
      const wrong = make(2, { seeds: [node.address], currentSecrets: () => ['another secret than theirs'] }).start()
      await waitForCondition(() => wrong.complaints.length > 0)
      expect(wrong.complaints[0]).toContain('peer-refused')
      expect(wrong.complaints[0]).toContain('--cluster-secret-file')
      await wrong.end()
      make(2, { seeds: [node.address] }).start()
      await waitForCondition(() => node.transport.upCount === 1)
    }))
})

test('idle sockets do not block other peers from connecting, and their rejections are counted and logged', () =>
  withPeerNodes(async (make) => {
    const node = make(1).start()
    const url = node.address.replace('http', 'ws') + PEER_PATH
    const silent = Array.from({ length: 256 }, () => new WebSocket(url, ['naru.peer']))
    try {
      await waitForCondition(() => silent.every(({ readyState }) => readyState > WebSocket.CONNECTING))
      make(2, { seeds: [node.address] }).start()
      await waitForCondition(() => node.transport.upCount === 1, 3_000)
      await waitForCondition(() => silent.every(({ readyState }) => readyState === WebSocket.CLOSED))
      expect((node.refused.get('busy') ?? 0) + (node.refused.get('late') ?? 0)).toBe(256)
      expect(node.complaints.filter((line) => line.startsWith('peer-handshake-refused')).length).toBeLessThan(5)
      expect(node.complaints.join()).toContain('peer-handshake-refused')
    } finally {
      for (const socket of silent) socket.close()
    }
  }))

test(
  "a broker process that starts from a copy of a connected broker's folder is rejected, and both ends of the connection log the rejection",
  () =>
    withPeerNodes(async (make) => {
      const node = make(1).start()
      const two = make(2, { seeds: [node.address] }).start()
      await waitForCondition(() => node.transport.upCount === 1 && two.transport.upCount === 1)
      const news = [...node.news]
      const copy = make(2, { seeds: [node.address] }).start()
      // The copy is detected only if the original is still sending heartbeats several seconds after the copy first
      // connects.
      await waitForCondition(() => copy.complaints.some((line) => line.startsWith('peer-refused')), 20_000)
      expect(copy.complaints.join()).toContain('stop the copy')
      expect(node.complaints.join()).toContain('peer-twice')
      expect(node.complaints.join()).toContain(copy.address)
      expect(node.news).toEqual(news)
      expect(copy.transport.upCount).toBe(0)
      await two.end()
      await waitForCondition(() => copy.transport.upCount === 1, 20_000)
    }),
  TEST_TIMEOUT_MS,
)

test('escapes terminal control characters in a close reason from an untrusted server', async () => {
  const server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch: (request, it) => (it.upgrade(request) ? undefined : new Response(null, { status: 400 })),
    websocket: { open: (socket) => socket.close(4400, '\u001b[31mred\u009b2J\u202egnp'), message: () => {} },
  })
  try {
    const world = { clock: systemClock, random: cryptoRandom, currentSecrets: () => [TEST_CLUSTER_SECRET], tls: null }
    const met = await exchangePeerIdentities(world, UNKNOWN_PEER, `http://127.0.0.1:${server.port}`)
    expect(met).toEqual({
      kind: 'refused',
      refused: { code: 4400, reason: String.raw`\u001b[31mred\u009b2J\u202egnp` },
    })
  } finally {
    await server.stop(true)
  }
})
