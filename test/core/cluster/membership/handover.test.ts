import { expect, mock, test } from 'bun:test'
import { LeaderHandover } from '../../../../src/core/cluster/membership/handover.ts'
import { InvalidPeerMessageError } from '../../../../src/core/foundation/ports/index.ts'
import { SimClock } from '../../../sim/clock.ts'

const TOPIC_ID = 'a'.repeat(20)
const moveOf = (nodeId: number, partition = 0) => ({ nodeId, topicId: TOPIC_ID, partition, leaderEpoch: 3 })

/** The handover of broker 1, with a command whose decision takes `decideMs`. */
class Rig {
  readonly clock = new SimClock()
  readonly sent: { to: number; id: number; end?: number; hold?: object[] }[] = []
  readonly unhealthy = new Set<number>()
  readonly disconnected = new Set<number>()
  readonly warn = mock()
  readonly held = Promise.withResolvers<void>()
  readonly hold = mock(() => this.held.promise)
  isDecided = false
  readonly handover = new LeaderHandover({
    needsPreparation: ({ isCoordinator }) => isCoordinator,
    prepare: async () => {},
    nodeId: 1,
    clock: this.clock,
    events: { warn: this.warn },
    peers: {
      listen() {},
      send: (to, _lane, _subject, [bytes]) =>
        !this.disconnected.has(to) && this.sent.push({ to, ...JSON.parse(Buffer.from(bytes).toString()) }) > 0,
    },
    isHealthy: (nodeId) => !this.unhealthy.has(nodeId),
    endOffset: () => 9,
    hold: this.hold,
  } as never)

  run(moves: object[], decideMs = 0): this {
    const decide = (): Promise<void> => {
      this.isDecided = true
      return this.#sleep(decideMs)
    }
    void this.handover.run(() => [...moves] as never, decide)
    return this
  }

  receive(nodeId: number, message: object): void {
    void this.handover.onMessage({ nodeId } as never, Buffer.from(JSON.stringify(message)))
    this.pass(0)
  }

  pass(ms: number): void {
    this.clock.run(this.#sleep(ms))
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.clock.after(ms, resolve))
  }
}

test('decides a command that moves no leader without yielding', () => {
  expect(new Rig().run([]).isDecided).toBe(true)
})

test('decides once every leader has reported, and ignores a report from another broker', () => {
  const rig = new Rig().run([moveOf(1), moveOf(2), moveOf(3)])
  const [second, third] = rig.sent
  const hold = [{ topicId: TOPIC_ID, partition: 0, leaderEpoch: 3 }]
  expect(second).toMatchObject({ to: 2, end: 9, hold })
  expect(rig.hold.mock.calls).toEqual([[hold, 9]] as never)
  rig.held.resolve()
  rig.receive(2, { id: second.id })
  rig.receive(2, { id: third.id })
  expect(rig.isDecided).toBe(false)
  rig.receive(3, { id: third.id })
  expect(rig.isDecided).toBe(true)
  rig.pass(10_000)
  expect([rig.sent.length, rig.warn.mock.calls]).toEqual([2, []])
})

test('also asks a leader that the command would move only after the first reports', () => {
  const moves = [moveOf(2)]
  const rig = new Rig().run(moves)
  moves.push(moveOf(2, 1))
  rig.receive(2, { id: rig.sent[0].id })
  expect(rig.isDecided).toBe(false)
  expect(rig.sent[1].hold).toMatchObject([{ partition: 1 }])
})

test('asks for a thousand partitions at a time', () => {
  const rig = new Rig().run(Array.from({ length: 2_000 }, (_, partition) => moveOf(2, partition)))
  expect(rig.sent.map(({ hold }) => hold!.length)).toEqual([1_000, 1_000])
})

test.each([
  ['disconnects', (rig: Rig, nodeId: number) => rig.handover.onDown({ nodeId } as never)],
  ['cannot be reached', (rig: Rig, nodeId: number) => rig.disconnected.add(nodeId)],
  ['is fenced or impaired', (rig: Rig, nodeId: number) => rig.unhealthy.add(nodeId)],
])('stops waiting if a broker %s, but only if it is the leader', (_, fail) => {
  const rig = new Rig().run([moveOf(2)])
  fail(rig, 3)
  rig.pass(300)
  expect(rig.isDecided).toBe(false)
  fail(rig, 2)
  rig.pass(300)
  expect([rig.isDecided, rig.warn.mock.calls]).toEqual([true, []])
})

test('gives up on a silent leader after five seconds, and keeps waiting for the leaders of a later command', () => {
  const rig = new Rig().run([moveOf(2)])
  rig.pass(4_999)
  rig.run([moveOf(3)])
  expect(rig.isDecided).toBe(false)
  rig.pass(2)
  expect(rig.isDecided).toBe(true)
  expect(rig.warn.mock.calls).toEqual([['handover-timed-out', { nodeId: 2, waitedMs: 5_000 }]])
})

test.each([
  [3_100, 3_000],
  [60_000, 6_750],
])('renews the holds during a commit of %d ms, for %d ms', (decideMs, renewedMs) => {
  const rig = new Rig().run([moveOf(2)], decideMs)
  rig.receive(2, { id: rig.sent[0].id })
  rig.pass(20_000)
  expect(rig.sent).toHaveLength(1 + renewedMs / 250)
})

test('a leader reports only when its writes have finished', () => {
  const rig = new Rig()
  expect(rig.handover.isUnderWay).toBe(false)
  const hold = [{ topicId: TOPIC_ID, partition: 0, leaderEpoch: 1 }]
  rig.receive(2, { id: 7, end: 4, hold })
  expect([rig.sent, rig.hold.mock.calls, rig.handover.isUnderWay]).toEqual([[], [[hold, 4]], true] as never)
  rig.held.resolve()
  rig.pass(2_001)
  expect([rig.sent, rig.handover.isUnderWay]).toEqual([[{ to: 2, id: 7 }], false])
})

test('rejects a malformed message', () => {
  expect(() => new Rig().receive(2, { id: 7, hold: [{}] })).toThrow(InvalidPeerMessageError)
})

test.each([
  ['has prepared', 1_000],
  ['has had three seconds', 3_000],
])('no leader holds writes until the coordinator %s, and each then has its whole time', (_, waitMs) => {
  const rig = new Rig().run([{ ...moveOf(2), isCoordinator: true }, moveOf(3)])
  rig.pass(waitMs - 1)
  expect(rig.sent.filter(({ to, hold }) => to !== 2 || hold.length > 0)).toEqual([])
  if (waitMs < 3_000) rig.receive(2, { id: rig.sent[0].id })
  rig.pass(2)
  expect(rig.sent.at(-1)).toMatchObject({ to: 3, hold: [{ partition: 0 }] })
  rig.pass(4_900)
  expect(rig.isDecided).toBe(false)
})

test('a coordinator prepares without holding any write', () => {
  const rig = new Rig()
  rig.receive(2, { id: 7, end: 4, hold: [] })
  expect([rig.sent, rig.hold.mock.calls]).toEqual([[{ to: 2, id: 7 }], []])
})

test('holds the partitions that the command would move after the preparation', () => {
  const moves = [{ ...moveOf(2), isCoordinator: true }]
  const rig = new Rig().run(moves)
  moves[0] = moveOf(3)
  rig.receive(2, { id: rig.sent[0].id })
  expect(rig.sent.map(({ to }) => to)).toEqual([2, 3])
})
