// Unit tests for the components of a peer connection: handshake, framing, buffer limits, heartbeats and reconnect
// backoff.

import { describe, expect, test } from 'bun:test'
import { fc } from '../../fast-check.ts'
import {
  BACKLOG_MESSAGE_BYTES,
  PEER_MESSAGE_BYTES_MAX,
  type PeerMessageSubject,
  PEER_MESSAGE_SUBJECTS,
} from '../../../src/core/foundation/ports/index.ts'
import { createWebSocketSettings } from '../../../src/edge/frontends/subscriptions/socket/socket-settings.ts'
import { CLUSTER_DISCOVERY_WAIT_MS } from '../../../src/core/cluster/membership/index.ts'
import { PeerRetryScheduler, PEER_RECONNECT_INTERVAL_MS_MAX } from '../../../src/edge/peer/retry-scheduler.ts'
import {
  KEEPALIVE_FRAME,
  PeerMessageAssembler,
  PEER_FRAME_BYTES_MAX,
  encodePeerFrames,
} from '../../../src/edge/peer/peer-message-assembler.ts'
import {
  AcceptorHandshake,
  DialerHandshake,
  type PeerHandshake,
  type HandshakeStep,
} from '../../../src/edge/peer/trust/handshake.ts'
import type { PeerIdentity } from '../../../src/edge/peer/trust/hello.ts'
import { PendingHandshakes } from '../../../src/edge/peer/pending-handshakes.ts'
import type { PeerCloseReason } from '../../../src/edge/peer/close-reason.ts'
import { type CompletedHandshake, PeerSocket, type RawPeerSocket } from '../../../src/edge/peer/socket.ts'
import { SimClock } from '../../sim/clock.ts'
import { SimRandom } from '../../sim/random.ts'

const SECRET = 'correct horse battery staple'
const identity = (nodeId: number): PeerIdentity => ({
  clusterId: 'c',
  nodeId,
  directoryId: `folder-${nodeId}`,
  address: `http://broker-${nodeId}`,
})
const NONCES = ['a'.repeat(64), 'b'.repeat(64)] as const

function createAcceptor(secret = SECRET, nonce: string = NONCES[1]): AcceptorHandshake {
  return new AcceptorHandshake(
    {
      self: identity(2),
      secrets: [secret],
      isExposed: false,
      validateHello: () => null,
      peers: () => [],
    },
    nonce,
  )
}

function sentText(step: HandshakeStep): string {
  if (step.kind !== 'send') throw new Error(step.kind)
  return step.text
}

describe('peer handshake', () => {
  test('a peer handshake completes without sending the cluster secret, and the two brokers send different proofs of it', () => {
    const dialing = new DialerHandshake(identity(1), [SECRET], 'bulk', NONCES[0])
    const acceptor = createAcceptor()
    const challenge = sentText(acceptor.receive(dialing.hello))
    const proof = sentText(dialing.receive(challenge))
    const other = sentText(acceptor.receive(proof))
    const ready = sentText(dialing.receive(other))
    const done = acceptor.receive(ready)
    if (done.kind !== 'done') throw new Error(done.kind)
    expect(dialing.receive(done.text!)).toMatchObject({ kind: 'done', lane: 'bulk', peer: identity(2) })
    expect(done).toMatchObject({ lane: 'bulk', peer: identity(1) })
    for (const text of [dialing.hello, challenge, proof, other, done.text!]) expect(text).not.toContain(SECRET)
    expect(other).not.toBe(proof)
  })

  test('a peer handshake reveals nothing derived from the cluster secret to a connecting broker with the wrong secret', () => {
    const dialing = new DialerHandshake(identity(1), ['another secret, a guess'], 'bulk', NONCES[0])
    const acceptor = createAcceptor()
    const challenge = sentText(acceptor.receive(dialing.hello))
    // The challenge does not depend on the secret.
    expect(sentText(createAcceptor('any other secret').receive(dialing.hello))).toBe(challenge)
    expect(acceptor.receive(sentText(dialing.receive(challenge)))).toMatchObject({
      kind: 'refuse',
      refused: { code: 4401 },
    })
    const old = dialing.hello.replace('"versions":[2]', '"versions":[1]')
    expect(createAcceptor().receive(old)).toMatchObject({ kind: 'refuse', refused: { code: 4426 } })
  })

  test('a peer handshake fails if the proof of the cluster secret is replayed from an earlier handshake', () => {
    const dialing = new DialerHandshake(identity(1), [SECRET], 'bulk', NONCES[0])
    const proof = sentText(dialing.receive(sentText(createAcceptor().receive(dialing.hello))))
    const later = createAcceptor(SECRET, 'c'.repeat(64))
    later.receive(dialing.hello)
    expect(later.receive(proof)).toMatchObject({ kind: 'refuse', refused: { code: 4401 } })
  })

  test("a peer handshake fails if the connecting broker echoes the accepting broker's proof of the cluster secret", () => {
    const dialing = new DialerHandshake(identity(1), [SECRET], 'bulk', NONCES[0])
    const acceptor = createAcceptor()
    const honest = createAcceptor()
    honest.receive(dialing.hello)
    const proof = sentText(honest.receive(sentText(dialing.receive(sentText(acceptor.receive(dialing.hello))))))
    expect(acceptor.receive(proof)).toMatchObject({ kind: 'refuse', refused: { code: 4401 } })
  })

  test('a peer handshake fails if one character of its hello or challenge message is altered in transit', async () => {
    await fc.assert(
      fc.property(fc.nat(), fc.boolean(), (at, isHello) => {
        const dialing = new DialerHandshake(identity(1), [SECRET], 'bulk', NONCES[0])
        const acceptor = createAcceptor()
        const change = (text: string): string => {
          const i = at % text.length
          return text.slice(0, i) + (text[i] === '1' ? '2' : '1') + text.slice(i + 1)
        }
        const greeted = acceptor.receive(isHello ? change(dialing.hello) : dialing.hello)
        if (greeted.kind === 'refuse') return
        const challenged = dialing.receive(isHello ? sentText(greeted) : change(sentText(greeted)))
        if (challenged.kind === 'refuse') return
        expect(acceptor.receive(sentText(challenged)).kind).toBe('refuse')
      }),
      { numRuns: 300 },
    )
  })

  test('a peer handshake neither completes nor throws if it receives arbitrary text', async () => {
    await fc.assert(
      fc.property(fc.array(fc.oneof(fc.string(), fc.json()), { maxLength: 4 }), (texts) => {
        const acceptor = createAcceptor()
        for (const text of texts) expect(acceptor.receive(text).kind).not.toBe('done')
      }),
    )
  })
})

/** Splits a message into two halves with an empty part between them. */
function splitIntoParts(message: Uint8Array): Uint8Array[] {
  const middle = message.length >> 1
  return [message.subarray(0, middle), new Uint8Array(0), message.subarray(middle)]
}

describe('peer message framing', () => {
  test('the peer message assembler restores the original messages from their frames', async () => {
    const size = fc.oneof(fc.nat(64), fc.integer({ min: PEER_FRAME_BYTES_MAX - 4, max: PEER_FRAME_BYTES_MAX + 4 }))
    await fc.assert(
      fc.property(fc.array(fc.tuple(fc.constantFrom(...PEER_MESSAGE_SUBJECTS), size), { maxLength: 6 }), (messages) => {
        const assembly = new PeerMessageAssembler()
        const got: [PeerMessageSubject, number][] = []
        for (const [subject, bytes] of messages) {
          for (const frame of encodePeerFrames(subject, splitIntoParts(new Uint8Array(bytes).fill(bytes & 255)))) {
            expect(frame.length).toBeLessThanOrEqual(PEER_FRAME_BYTES_MAX)
            expect(assembly.addFrame(KEEPALIVE_FRAME)).toEqual({ kind: 'more' })
            const taken = assembly.addFrame(frame.slice())
            if (taken.kind !== 'message') continue
            expect(Buffer.alloc(taken.bytes.length, bytes & 255).equals(taken.bytes)).toBe(true)
            got.push([taken.subject, taken.bytes.length])
          }
        }
        expect(got).toEqual(messages)
      }),
      { numRuns: 50 },
    )
  })

  test('the peer message assembler classifies arbitrary bytes as a complete, partial or invalid message without throwing', async () => {
    await fc.assert(
      fc.property(fc.array(fc.uint8Array({ maxLength: 8 }), { maxLength: 8 }), (frames) => {
        const assembly = new PeerMessageAssembler()
        for (const frame of frames) expect(['message', 'more', 'garbage']).toContain(assembly.addFrame(frame).kind)
      }),
    )
  })

  test('the peer message assembler rejects a message whose frames exceed the maximum message size', () => {
    const assembly = new PeerMessageAssembler()
    const part = new Uint8Array(PEER_FRAME_BYTES_MAX)
    let taken = assembly.addFrame(part)
    let count = 1
    for (; taken.kind === 'more'; count++) taken = assembly.addFrame(part)
    expect(taken).toMatchObject({ kind: 'garbage' })
    expect((count - 1) * PEER_FRAME_BYTES_MAX).toBeLessThanOrEqual(PEER_MESSAGE_BYTES_MAX + PEER_FRAME_BYTES_MAX)
  })
})

class FakeRawSocket implements RawPeerSocket {
  buffered = 0
  takes = true
  readonly sent: (string | number)[] = []
  closedWith: number | null = null
  readonly remoteAddress = '127.0.0.1'

  sendText(text: string): void {
    this.sent.push(text)
  }

  sendBytes(bytes: Uint8Array): boolean {
    if (this.takes) this.sent.push(bytes.length)
    return this.takes
  }

  bufferedBytes(): number {
    return this.buffered
  }

  close(code: number): void {
    this.closedWith = code
  }
}

/** Creates a socket whose stub handshake has already completed. */
function createEstablishedSocket(raw: FakeRawSocket): { socket: PeerSocket; closes: PeerCloseReason[] } {
  const closes: PeerCloseReason[] = []
  const done: CompletedHandshake = { kind: 'done', lane: 'bulk', peer: identity(2), peers: [], text: null, seal: null }
  const handshake: PeerHandshake = { isProven: true, receive: () => done }
  const socket = new PeerSocket(
    raw,
    handshake,
    { onEstablished() {}, onMessage() {}, onClosed: (_, refused) => void closes.push(refused) },
    0,
  )
  socket.onText('x', 0)
  return { socket, closes }
}

describe('peer socket', () => {
  test('a peer socket rejects messages while its send buffer is full and accepts them again after it drains', () => {
    const raw = new FakeRawSocket()
    const { socket, closes } = createEstablishedSocket(raw)
    raw.buffered = 6 << 20
    expect(socket.send('replication', [new Uint8Array(10)], 0)).toBe(false)
    expect([raw.sent, closes]).toEqual([[], []])
    raw.buffered = 0
    expect(socket.send('replication', [new Uint8Array(PEER_MESSAGE_BYTES_MAX)], 0)).toBe(true)
    expect(closes).toEqual([])
  })

  test('a large message keeps out a second large one, but takes no room from small ones', () => {
    const raw = new FakeRawSocket()
    const { socket } = createEstablishedSocket(raw)
    const send = (mib: number): boolean => {
      const isSent = socket.send('replication', [new Uint8Array(mib << 20)], 0)
      if (isSent) raw.buffered += mib << 20
      return isSent
    }
    expect([2, 10, 10, 2, 2, 1].map(send)).toEqual([true, true, false, true, true, false])
    expect(raw.buffered - (10 << 20) + PEER_MESSAGE_BYTES_MAX).toBeLessThan(
      createWebSocketSettings(8).backpressureLimit,
    )
    raw.buffered = 4 << 20
    expect(send(10)).toBe(true)
  })

  test.each([
    [10, false],
    [1_000, true],
  ])('after a large message has taken %d ms, congestion at both ends is %p for a while', (ms, isCongested) => {
    const raw = new FakeRawSocket()
    const [sender, receiver] = [raw, new FakeRawSocket()].map((one) => createEstablishedSocket(one).socket)
    const parts = [new Uint8Array(4 << 20)]
    sender.send('replication', parts, 1_000)
    raw.buffered = 1
    sender.checkTimeouts(1_000 + ms)
    raw.buffered = 0
    const frames = Array.from(encodePeerFrames('replication', parts), (frame) => frame.slice())
    for (const [i, frame] of frames.entries()) receiver.onBinary(frame, 1_000 + (i * ms) / frames.length)
    for (const socket of [sender, receiver])
      expect([socket.isCongested(3_000), socket.isCongested(8_000)]).toEqual([isCongested, false])
  })

  test.each([
    ['raft', 1, 3, false],
    ['repair', 2, 7, false],
    ['replication', 3, 1, false],
    ['replication', 10, 1, true],
    ['repair', 10, 13, true],
  ] as const)('a %s message of %d MiB that stalls after %d frames congests the link: %p', (subject, mib, count, is) => {
    const { socket } = createEstablishedSocket(new FakeRawSocket())
    const frames = Array.from(encodePeerFrames(subject, [new Uint8Array(mib << 20)]), (frame) => frame.slice())
    for (const frame of frames.slice(0, count)) socket.onBinary(frame, 0)
    expect(socket.isCongested(1_000)).toBe(is)
  })

  test.each([...PEER_MESSAGE_SUBJECTS])('both ends see a backlog in a %s message only if it is large', (subject) => {
    const [sender, receiver] = [0, 1].map(() => createEstablishedSocket(new FakeRawSocket()).socket)
    const pass = (bytes: number, nowMs: number): number[] => {
      const parts = [new Uint8Array(bytes)]
      sender.send(subject, parts, nowMs)
      for (const frame of encodePeerFrames(subject, parts)) receiver.onBinary(frame.slice(), nowMs + 100)
      return [sender, receiver].map((socket) => socket.msSinceBacklog(nowMs + 500))
    }
    expect(pass(BACKLOG_MESSAGE_BYTES - 100, 1_000)).toEqual([Infinity, Infinity])
    expect(pass(BACKLOG_MESSAGE_BYTES, 2_000)).toEqual([500, 400])
    expect(pass(100, 3_000)).toEqual([1_500, 1_400])
  })

  test('a peer socket closes with code 1013 if the underlying WebSocket drops an outgoing frame', () => {
    const raw = new FakeRawSocket()
    const { socket, closes } = createEstablishedSocket(raw)
    raw.takes = false
    expect(socket.send('raft', [new Uint8Array(10)], 0)).toBe(false)
    expect(raw.closedWith).toBe(1013)
    expect(closes).toHaveLength(1)
    expect(socket.send('raft', [new Uint8Array(10)], 0)).toBe(false)
  })

  test('a peer socket sends heartbeats, and closes if it receives nothing for eight seconds', () => {
    const raw = new FakeRawSocket()
    const { socket, closes } = createEstablishedSocket(raw)
    for (let now = 1_000; now < 8_000; now += 1_000) socket.checkTimeouts(now)
    expect(raw.sent).toEqual([2, 2, 2])
    expect(closes).toEqual([])
    socket.onBinary(KEEPALIVE_FRAME, 7_900)
    socket.checkTimeouts(15_800)
    expect(closes).toEqual([])
    socket.checkTimeouts(15_900)
    expect(closes).toMatchObject([{ code: 4408 }])
  })

  test('a peer socket closes if its handshake does not finish within two seconds', () => {
    const raw = new FakeRawSocket()
    const closes: PeerCloseReason[] = []
    const owner = {
      onEstablished() {},
      onMessage() {},
      onClosed: (_: PeerSocket, r: PeerCloseReason) => void closes.push(r),
    }
    const socket = new PeerSocket(raw, createAcceptor(), owner, 0)
    socket.checkTimeouts(1_999)
    expect(closes).toEqual([])
    socket.checkTimeouts(2_000)
    expect(closes).toMatchObject([{ code: 4408 }])
    expect(raw.sent).toEqual([])
  })
})

describe('limits on pending handshakes', () => {
  const nobody = (): boolean => false

  test('if an address has eight pending peer handshakes, a new handshake from that address evicts the oldest', () => {
    const pending = new PendingHandshakes<number>()
    for (let i = 0; i < 8; i++) expect(pending.put(i, 'a', nobody)).toBeNull()
    expect(pending.put(8, 'b', nobody)).toBeNull()
    expect(pending.put(9, 'a', nobody)).toBe(0)
    expect(pending.put(10, 'a', nobody)).toBe(1)
    pending.delete(2)
    expect(pending.put(11, 'a', nobody)).toBeNull()
  })

  test('if the limit of pending peer handshakes is reached, a handshake from a known address evicts one from an unknown address', () => {
    const pending = new PendingHandshakes<number>()
    const isKnown = (address: string): boolean => address === 'broker'
    expect(pending.put(-1, 'broker', isKnown)).toBeNull()
    for (let i = 0; i < 255; i++) expect(pending.put(i, `stranger-${i}`, isKnown)).toBeNull()
    expect(pending.put(300, 'stranger', isKnown)).toBe(300)
    expect(pending.put(301, 'broker', isKnown)).toBe(0)
    expect(pending.put(302, 'stranger', isKnown)).toBe(302)
  })
})

test('reconnect attempts back off exponentially with jitter, and the delay resets after a success', () => {
  const clock = new SimClock()
  const attempts = new PeerRetryScheduler(clock, new SimRandom(1, 'attempts'))
  const gaps: number[] = []
  const next = (): number => {
    const from = clock.monotonic()
    let at = -1
    attempts.schedule('x', () => {
      at = clock.monotonic()
    })
    attempts.schedule('x', () => {
      throw new Error('one is pending')
    })
    clock.pass(5_001)
    return at - from
  }
  for (let i = 0; i < 12; i++) gaps.push(next())
  for (const [i, gap] of gaps.entries()) {
    const whole = Math.min(100 * 2 ** i, PEER_RECONNECT_INTERVAL_MS_MAX)
    expect(gap).toBeGreaterThanOrEqual(whole / 2)
    expect(gap).toBeLessThanOrEqual(whole)
  }
  expect(new Set(gaps.slice(-5)).size).toBeGreaterThan(1)
  expect(Math.max(...gaps)).toBeLessThan(CLUSTER_DISCOVERY_WAIT_MS / 2)
  attempts.reset('x')
  expect(next()).toBeLessThanOrEqual(100)
})
