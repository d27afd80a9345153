// Unit tests for the components of a peer connection: handshake, framing, buffer limits, heartbeats and reconnect
// backoff.

import { describe, expect, test } from 'bun:test'
import { fc } from '../../fast-check.ts'
import { PEER_MESSAGE_BYTES_MAX, type PeerSubject, peerSubjects } from '../../../src/core/ports/index.ts'
import { FORMATION_LISTEN_MS } from '../../../src/core/control/index.ts'
import { Attempts, RETRY_INTERVAL_MS_MAX } from '../../../src/edge/peer/attempts.ts'
import { aliveFrame, Assembly, FRAME_BYTES_MAX, framesOf } from '../../../src/edge/peer/frames.ts'
import { Accepting, Dialing, type Handshake, type HandshakeStep } from '../../../src/edge/peer/trust/handshake.ts'
import type { PeerIdentity } from '../../../src/edge/peer/trust/hello.ts'
import { PendingSockets } from '../../../src/edge/peer/pending-sockets.ts'
import type { Refused } from '../../../src/edge/peer/refused.ts'
import { type Established, PeerSocket, type RawSocket } from '../../../src/edge/peer/socket.ts'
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

function accepting(secret = SECRET, nonce: string = NONCES[1], old = false): Accepting {
  return new Accepting(
    {
      self: identity(2),
      secrets: [secret],
      isExposed: false,
      speaksOld: () => old,
      refusalOf: () => null,
      peers: () => [],
    },
    nonce,
  )
}

function textOf(step: HandshakeStep): string {
  if (step.kind !== 'send') throw new Error(step.kind)
  return step.text
}

describe('peer handshake', () => {
  test('completes without sending the secret, and each side sends a different proof', () => {
    const dialing = new Dialing(identity(1), [SECRET], 'bulk', NONCES[0])
    const acceptor = accepting()
    const challenge = textOf(acceptor.receive(dialing.hello))
    const proof = textOf(dialing.receive(challenge))
    const other = textOf(acceptor.receive(proof))
    const ready = textOf(dialing.receive(other))
    const done = acceptor.receive(ready)
    if (done.kind !== 'done') throw new Error(done.kind)
    expect(dialing.receive(done.text!)).toMatchObject({ kind: 'done', lane: 'bulk', peer: identity(2) })
    expect(done).toMatchObject({ lane: 'bulk', peer: identity(1) })
    for (const text of [dialing.hello, challenge, proof, other, done.text!]) expect(text).not.toContain(SECRET)
    expect(other).not.toBe(proof)
  })

  test('reveals nothing derived from the secret to a dialer with the wrong secret', () => {
    const dialing = new Dialing(identity(1), ['another secret, a guess'], 'bulk', NONCES[0])
    const acceptor = accepting()
    const challenge = textOf(acceptor.receive(dialing.hello))
    // The challenge does not depend on the secret.
    expect(textOf(accepting('any other secret').receive(dialing.hello))).toBe(challenge)
    expect(acceptor.receive(textOf(dialing.receive(challenge)))).toMatchObject({
      kind: 'refuse',
      refused: { code: 4401 },
    })
    const old = dialing.hello.replace('"versions":[2,1]', '"versions":[1]')
    expect(accepting().receive(old)).toMatchObject({ kind: 'refuse', refused: { code: 4426 } })
  })

  test('accepts protocol version 1 while the cluster may still contain older brokers', () => {
    const old = new Dialing(identity(1), [SECRET], 'bulk', NONCES[0]).hello.replace(
      '"versions":[2,1]',
      '"versions":[1]',
    )
    const [proof, plain] = textOf(accepting(SECRET, NONCES[1], true).receive(old)).split('\n')
    expect([proof.length, JSON.parse(plain)]).toMatchObject([64, { kind: 'challenge', nodeId: 2 }])
  })

  test('rejects a proof replayed from an earlier handshake', () => {
    const dialing = new Dialing(identity(1), [SECRET], 'bulk', NONCES[0])
    const proof = textOf(dialing.receive(textOf(accepting().receive(dialing.hello))))
    const later = accepting(SECRET, 'c'.repeat(64))
    later.receive(dialing.hello)
    expect(later.receive(proof)).toMatchObject({ kind: 'refuse', refused: { code: 4401 } })
  })

  test("rejects an acceptor's proof that is reflected as the dialer's proof", () => {
    const dialing = new Dialing(identity(1), [SECRET], 'bulk', NONCES[0])
    const acceptor = accepting()
    const honest = accepting()
    honest.receive(dialing.hello)
    const proof = textOf(honest.receive(textOf(dialing.receive(textOf(acceptor.receive(dialing.hello))))))
    expect(acceptor.receive(proof)).toMatchObject({ kind: 'refuse', refused: { code: 4401 } })
  })

  test('fails if one character of the hello or the challenge is altered in transit', () => {
    fc.assert(
      fc.property(fc.nat(), fc.boolean(), (at, isHello) => {
        const dialing = new Dialing(identity(1), [SECRET], 'bulk', NONCES[0])
        const acceptor = accepting()
        const change = (text: string): string => {
          const i = at % text.length
          return text.slice(0, i) + (text[i] === '1' ? '2' : '1') + text.slice(i + 1)
        }
        const greeted = acceptor.receive(isHello ? change(dialing.hello) : dialing.hello)
        if (greeted.kind === 'refuse') return
        const challenged = dialing.receive(isHello ? textOf(greeted) : change(textOf(greeted)))
        if (challenged.kind === 'refuse') return
        expect(acceptor.receive(textOf(challenged)).kind).toBe('refuse')
      }),
      { numRuns: 300 },
    )
  })

  test('never completes or throws on arbitrary text', () => {
    fc.assert(
      fc.property(fc.array(fc.oneof(fc.string(), fc.json()), { maxLength: 4 }), (texts) => {
        const acceptor = accepting()
        for (const text of texts) expect(acceptor.receive(text).kind).not.toBe('done')
      }),
    )
  })
})

/** Splits a message into two halves with an empty part between them. */
function partsOf(message: Uint8Array): Uint8Array[] {
  const middle = message.length >> 1
  return [message.subarray(0, middle), new Uint8Array(0), message.subarray(middle)]
}

describe('peer message framing', () => {
  test('reassembles frames into the original messages', () => {
    const size = fc.oneof(fc.nat(64), fc.integer({ min: FRAME_BYTES_MAX - 4, max: FRAME_BYTES_MAX + 4 }))
    fc.assert(
      fc.property(fc.array(fc.tuple(fc.constantFrom(...peerSubjects), size), { maxLength: 6 }), (messages) => {
        const assembly = new Assembly()
        const got: [PeerSubject, number][] = []
        for (const [subject, bytes] of messages) {
          for (const frame of framesOf(subject, partsOf(new Uint8Array(bytes).fill(bytes & 255)))) {
            expect(frame.length).toBeLessThanOrEqual(FRAME_BYTES_MAX)
            expect(assembly.take(aliveFrame)).toEqual({ kind: 'more' })
            const taken = assembly.take(frame.slice())
            if (taken.kind !== 'message') continue
            expect(taken.bytes.every((byte) => byte === (bytes & 255))).toBe(true)
            got.push([taken.subject, taken.bytes.length])
          }
        }
        expect(got).toEqual(messages)
      }),
      { numRuns: 50 },
    )
  })

  test('classifies arbitrary bytes as a message, a partial message or garbage without throwing', () => {
    fc.assert(
      fc.property(fc.array(fc.uint8Array({ maxLength: 8 }), { maxLength: 8 }), (frames) => {
        const assembly = new Assembly()
        for (const frame of frames) expect(['message', 'more', 'garbage']).toContain(assembly.take(frame).kind)
      }),
    )
  })

  test('rejects a message that grows beyond the maximum size', () => {
    const assembly = new Assembly()
    const part = new Uint8Array(FRAME_BYTES_MAX)
    let taken = assembly.take(part)
    let count = 1
    for (; taken.kind === 'more'; count++) taken = assembly.take(part)
    expect(taken).toMatchObject({ kind: 'garbage' })
    expect((count - 1) * FRAME_BYTES_MAX).toBeLessThanOrEqual(PEER_MESSAGE_BYTES_MAX + FRAME_BYTES_MAX)
  })
})

class FakeRaw implements RawSocket {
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
function socketOn(raw: FakeRaw): { socket: PeerSocket; closes: Refused[] } {
  const closes: Refused[] = []
  const done: Established = { kind: 'done', lane: 'bulk', peer: identity(2), peers: [], text: null, seal: null }
  const handshake: Handshake = { isProven: true, receive: () => done }
  const socket = new PeerSocket(
    raw,
    handshake,
    { onEstablished() {}, onMessage() {}, onClosed: (_, refused) => void closes.push(refused) },
    0,
  )
  socket.text('x', 0)
  return { socket, closes }
}

describe('peer socket', () => {
  test('rejects sends while its buffer is full and accepts them again after it drains', () => {
    const raw = new FakeRaw()
    const { socket, closes } = socketOn(raw)
    raw.buffered = 6 << 20
    expect(socket.send('replication', [new Uint8Array(10)], 0)).toBe(false)
    expect([raw.sent, closes]).toEqual([[], []])
    raw.buffered = 0
    expect(socket.send('replication', [new Uint8Array(PEER_MESSAGE_BYTES_MAX)], 0)).toBe(true)
    expect(closes).toEqual([])
  })

  test('closes with code 1013 if the underlying socket drops a frame', () => {
    const raw = new FakeRaw()
    const { socket, closes } = socketOn(raw)
    raw.takes = false
    expect(socket.send('raft', [new Uint8Array(10)], 0)).toBe(false)
    expect(raw.closedWith).toBe(1013)
    expect(closes).toHaveLength(1)
    expect(socket.send('raft', [new Uint8Array(10)], 0)).toBe(false)
  })

  test('sends heartbeats and closes if the peer is silent for eight seconds', () => {
    const raw = new FakeRaw()
    const { socket, closes } = socketOn(raw)
    for (let now = 1_000; now < 8_000; now += 1_000) socket.look(now)
    expect(raw.sent).toEqual([2, 2, 2])
    expect(closes).toEqual([])
    socket.bytes(aliveFrame, 7_900)
    socket.look(15_800)
    expect(closes).toEqual([])
    socket.look(15_900)
    expect(closes).toMatchObject([{ code: 4408 }])
  })

  test('closes if the handshake does not finish within two seconds', () => {
    const raw = new FakeRaw()
    const closes: Refused[] = []
    const owner = { onEstablished() {}, onMessage() {}, onClosed: (_: PeerSocket, r: Refused) => void closes.push(r) }
    const socket = new PeerSocket(raw, accepting(), owner, 0)
    socket.look(1_999)
    expect(closes).toEqual([])
    socket.look(2_000)
    expect(closes).toMatchObject([{ code: 4408 }])
    expect(raw.sent).toEqual([])
  })
})

describe('limits on pending handshakes', () => {
  const nobody = (): boolean => false

  test('a ninth socket from one address evicts the oldest socket of that address', () => {
    const pending = new PendingSockets<number>()
    for (let i = 0; i < 8; i++) expect(pending.put(i, 'a', nobody)).toBeNull()
    expect(pending.put(8, 'b', nobody)).toBeNull()
    expect(pending.put(9, 'a', nobody)).toBe(0)
    expect(pending.put(10, 'a', nobody)).toBe(1)
    pending.delete(2)
    expect(pending.put(11, 'a', nobody)).toBeNull()
  })

  test('if all slots are taken, a socket from a known address evicts one from an unknown address', () => {
    const pending = new PendingSockets<number>()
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
  const attempts = new Attempts(clock, new SimRandom(1, 'attempts'))
  const gaps: number[] = []
  const next = (): number => {
    const from = clock.monotonic()
    let at = -1
    attempts.later('x', () => {
      at = clock.monotonic()
    })
    attempts.later('x', () => {
      throw new Error('one is pending')
    })
    clock.pass(5_001)
    return at - from
  }
  for (let i = 0; i < 12; i++) gaps.push(next())
  for (const [i, gap] of gaps.entries()) {
    const whole = Math.min(100 * 2 ** i, RETRY_INTERVAL_MS_MAX)
    expect(gap).toBeGreaterThanOrEqual(whole / 2)
    expect(gap).toBeLessThanOrEqual(whole)
  }
  expect(new Set(gaps.slice(-5)).size).toBeGreaterThan(1)
  expect(Math.max(...gaps)).toBeLessThan(FORMATION_LISTEN_MS / 2)
  attempts.forget('x')
  expect(next()).toBeLessThanOrEqual(100)
})
