// Crashes a broker at each disk call while consumer groups join and commit. No acknowledged commit or membership may be
// lost, no offset may be committed that was not requested, and the groups must continue after the restart.

import { describe, expect, test } from 'bun:test'
import { MemberPoll } from '../../../src/core/services/groups/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'
import { GroupRig } from '../../core/services/groups/group-rig.ts'
import { keepAllUnsynced, loseAllUnsynced, type PowerLossPolicy, randomPowerLossPolicy } from '../disk.ts'
import { SimRandom } from '../random.ts'
import { sampledCrashPoints } from '../seeds.ts'

/** Group names that map to three different partitions of `__groups`. */
const GROUPS = ['a', 'b', 'c']
const COMMITS_PER_RUN = 5
const RECORD_COUNT = 2 * COMMITS_PER_RUN
/** Corruption events that the broker must not log, because this test corrupts nothing. */
const FORBIDDEN_EVENTS = ['log-damaged', 'journal-damaged', 'stray-topic-folder', 'groups-unreadable']
const TIMEOUT_MS = 60_000

/** The acknowledged state of one group, and the highest offset that it has tried to commit. */
interface AcknowledgedGroupState {
  isJoined: boolean
  committed: number
  asked: number
}

class GroupCrashScenario {
  readonly rig: GroupRig
  readonly #lies: boolean
  readonly promises = new Map<string, AcknowledgedGroupState>(
    GROUPS.map((group) => [group, { isJoined: false, committed: 0, asked: 0 }]),
  )

  /** If `lies` is true, syncs become no-ops after the test records have been produced. */
  constructor(isJournaled: boolean, lies = false) {
    this.rig = new GroupRig({ isJournaled })
    this.#lies = lies
  }

  async live(): Promise<void> {
    const { rig } = this
    await rig.starting()
    await rig.broker.submit({ kind: 'create-topic', name: 't', partitions: 1 })
    const session = await rig.broker.openProduce(buildProduceRequest('t'))
    if (!(session instanceof ProduceSession)) throw new Error(session.kind)
    addRecordsToSession(session, Array.from({ length: RECORD_COUNT }, String))
    await session.finish()
    if (this.#lies) rig.disk.lies = 'sync'
    await Promise.all(GROUPS.map((group) => this.work(group)))
    await rig.stopping()
  }

  /** Joins the group and commits one record at a time, alternating between poll and commit requests. */
  async work(group: string): Promise<void> {
    const { groups } = this.rig.broker
    const promised = this.promises.get(group)!
    const joined = await groups.join({ group, member: 'm', topics: ['t'] })
    promised.isJoined ||= 'settings' in joined
    const last = Math.min(promised.committed + COMMITS_PER_RUN, RECORD_COUNT)
    for (let next = promised.committed + 1; next <= last; next++) {
      promised.asked = Math.max(promised.asked, next)
      const offsets = [this.rig.at('t', 0, next)]
      if (next % 2 === 0) {
        const reply = await groups.commit({ group, member: 'm', generation: null, offsets })
        if (reply.kind === 'committed') promised.committed = next
        continue
      }
      const poll = await groups.poll({ group, member: 'm', generation: null, commit: offsets, waitMs: 0 })
      if (!(poll instanceof MemberPoll)) continue
      promised.committed = next
      await poll.end()
    }
  }

  /** Runs the workload and crashes the broker at disk call number `at`. */
  end(at: number, outcome: PowerLossPolicy | null): void {
    const { rig } = this
    rig.disk.onCall = (_, number) => {
      if (number === at) rig.disk.die()
    }
    try {
      rig.run(this.live())
    } catch (error) {
      if (!rig.disk.isDead) throw error
    }
    rig.crash(outcome)
  }

  /** Returns the first violated guarantee, or null if there is none. */
  check(): string | null {
    const { rig } = this
    for (const [group, { isJoined, committed, asked }] of this.promises) {
      const described = rig.run(rig.broker.groups.describe(group))
      if (!('places' in described)) {
        if (isJoined || committed > 0) return `group ${group} is missing: ${described.kind}`
        continue
      }
      const isMember = described.group.members.has('m')
      if (isJoined && !isMember) return `${group} has lost its member`
      const place = described.places.find(({ nextOffset }) => nextOffset !== null)?.nextOffset ?? 0
      if (place < committed || place > asked)
        return `group ${group} has committed offset ${place}, expected between ${committed} (acknowledged) and ${asked} (requested)`
    }
    return rig.halts[0] ?? rig.complaints.find((event) => FORBIDDEN_EVENTS.includes(event)) ?? null
  }
}

test('without faults, the crash scenario stores each consumer group in its own __groups partition and completes every commit', () => {
  const life = new GroupCrashScenario(false)
  life.rig.run(life.live())
  life.rig.crash()
  const used = life.rig.records('__groups').filter((records) => records.length > 0)
  expect(used).toHaveLength(GROUPS.length)
  expect([...life.promises.values()]).toEqual(
    GROUPS.map(() => ({ isJoined: true, committed: COMMITS_PER_RUN, asked: COMMITS_PER_RUN })),
  )
})

describe.each([
  ['without a journal', false],
  ['with the shared journal', true],
])('consumer group durability (disk: %s)', (_, isJournaled) => {
  test(
    'a crash at any disk call loses no acknowledged commit or member, and the groups continue after the restart',
    () => {
      const whole = new GroupCrashScenario(isJournaled)
      whole.rig.run(whole.live())
      const { calls } = whole.rig.disk
      expect(calls).toBeGreaterThan(100)
      for (const at of sampledCrashPoints(calls)) {
        const life = new GroupCrashScenario(isJournaled)
        const outcomes = [loseAllUnsynced, keepAllUnsynced, randomPowerLossPolicy(new SimRandom(at, 'power')), null]
        life.end(at, outcomes[at % outcomes.length]!)
        const broken = life.check()
        expect(broken === null ? null : `at disk call ${at}: ${broken}`).toBeNull()
        if (life.rig.partitionsOf('t') === 0) continue
        life.rig.run(Promise.all(GROUPS.map((group) => life.work(group))))
        life.rig.restart()
        const later = life.check()
        expect(later === null ? null : `after disk call ${at}: ${later}`).toBeNull()
      }
    },
    TIMEOUT_MS,
  )
})

test('the checker detects lost commits if fsync is a no-op', () => {
  const whole = new GroupCrashScenario(false)
  whole.rig.run(whole.live())
  let found = 0
  for (let at = 100; at <= whole.rig.disk.calls; at += 20) {
    const life = new GroupCrashScenario(false, true)
    life.end(at, loseAllUnsynced)
    if (life.check() !== null) found++
  }
  expect(found).toBeGreaterThan(2)
})
