// For every period after which a broker forgets something, tests a broker that was off for longer than that period.

import { expect, test } from 'bun:test'
import { EXPIRIES } from '../../../scripts/generators/reference/expiries.ts'
import { limits } from '../../../src/core/foundation/base/index.ts'
import { DelayedProduceSession } from '../../../src/core/services/schedules/index.ts'
import { RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { withLimits } from '../../sim/small-limits.ts'
import { BrokerRig, buildProduceRequest } from '../../support/broker-rig.ts'
import { ARCHIVE_COPY_CONFIG, ArchiveRig } from '../services/archive/archive-rig.ts'
import { GroupRig } from '../services/groups/group-rig.ts'
import { JOBS_QUEUE, QueueRig } from '../services/queues/queue-rig.ts'

const DAY_MS = 86_400_000
const OFF_MS = 40 * DAY_MS
const FOREVER = { retentionMs: -1 }
/** Replaces the periods that start again with the broker, so that a test can wait for their end. */
const SHORT_MS = 200_000
const TEST_LIMITS = {
  GROUPS_MAX: 2,
  GROUP_IDLE_GRACE_MS: SHORT_MS,
  QUEUE_HANDOVER_MS: SHORT_MS,
  SCHEDULED_ENDED_RETENTION_MS: SHORT_MS,
  UNNAMED_TRANSACTION_RETENTION_MS: SHORT_MS,
  NAMED_TRANSACTION_RETENTION_MS: SHORT_MS,
  TRANSACTION_REQUEST_RETENTION_MS: SHORT_MS,
}

/** A broker that has stored something, and a check of whether it still has it. */
type Stored = [rig: BrokerRig, isKept: () => boolean]

/** Whether a new queue would get the only job after a group has read it. */
function isKeptAfterCommit(rig: QueueRig): boolean {
  rig.commitAsGroup(1).pass(11_000)
  return rig.leader.finishedEnd === 0
}

const SCENARIOS: Record<keyof typeof EXPIRIES, () => Stored> = {
  retentionMs() {
    const rig = new BrokerRig().start().create('t')
    rig.produce('t', ['a'])
    return [rig, () => rig.values('t').length > 0]
  },
  archiveRetentionMs() {
    const rig = new ArchiveRig().start()
    rig.create('t', 1, { ...ARCHIVE_COPY_CONFIG, archiveRetentionMs: 30 * DAY_MS })
    const [first] = rig.fillSegments('t', 3)
    rig.pass(60_000)
    return [rig, () => rig.values('t').includes(first)]
  },
  deleteRetentionMs() {
    const rig = new BrokerRig().start().create('t', 1, { cleanup: 'compact', segmentMs: 1_000 })
    rig.produce('t', [{ key: 'gone', value: '', isTombstone: true }])
    rig.produce('t', [{ key: 'kept', value: 'a' }])
    rig.pass(60_000)
    return [rig, () => rig.records('t')[0].some(({ key }) => key === 'gone')]
  },
  ttl() {
    const rig = new QueueRig().start().create('jobs', 1, FOREVER).put()
    rig.produce('jobs', Array(3).fill({ value: 'a', ttlMs: DAY_MS }))
    return [rig, () => rig.receive(1).length > 0]
  },
  afterMs() {
    const rig = new BrokerRig().start().create('t', 2)
    rig.submit({ kind: 'retire-partition', name: 't', partition: 1, afterMs: DAY_MS })
    return [rig, () => rig.broker.image.topicNamed('t')!.partitions.length === 2]
  },
  idempotencyMs() {
    const rig = new BrokerRig().start().create('t', 1, FOREVER)
    const isDuplicate = (): boolean => {
      rig.produce('t', [{ value: 'a', idempotencyKey: 'k' }])
      return rig.values('t').length === 1
    }
    isDuplicate()
    return [rig, isDuplicate]
  },
  sessionMs() {
    const rig = new GroupRig().start().create('t')
    rig.joined('g', 'm', ['t'], { sessionMs: SHORT_MS })
    return [rig, () => [...rig.broker.groups.localGroups()][0].members.size > 0]
  },
  unusedGroupRetentionMs() {
    const rig = new GroupRig().start().create('t')
    rig.joined('g', 'm', ['t'])
    rig.run(rig.broker.groups.leave('g', 'm'))
    return [rig, () => rig.groupNames().includes('g')]
  },
  groupIdleMs() {
    const rig = new GroupRig().start().create('t')
    for (const group of ['older', 'newer']) {
      rig.commit(group, null, [rig.at('t', 0, 0)])
      rig.pass(1_000)
    }
    const survivesNewGroup = (): boolean => {
      const isRefused = rig.commit('third', null, [rig.at('t', 0, 0)]) === 'too-many-groups'
      expect(rig.groupNames()).toEqual(['newer', isRefused ? 'older' : 'third'])
      expect(rig.complaints.includes('group-evicted')).toBe(!isRefused)
      return isRefused
    }
    return [rig, survivesNewGroup]
  },
  groupIdleGraceMs() {
    const rig = new QueueRig().start().create('jobs', 1, FOREVER).put({ deleteDone: true })
    const offsets = [{ topicId: rig.broker.image.topicNamed('jobs')!.id, partition: 0, nextOffset: 0 }]
    rig.run(rig.broker.groups.commit({ group: 'g', member: null, generation: null, offsets }))
    rig.produce('jobs', ['a'])
    rig.settle(rig.receive())
    return [rig, () => rig.values('jobs').length > 0]
  },
  queueHandoverMs() {
    const rig = new QueueRig().start().create('jobs', 1, { keep: 'unfinished' }).put().add(1)
    rig.run(
      rig.broker.queues.put({
        topic: 'jobs',
        queue: 'other',
        settings: {},
        deadLetterIfNew: null,
        from: { kind: 'latest' },
      }),
    )
    rig.run(rig.broker.queues.delete(JOBS_QUEUE))
    return [rig, () => rig.values('jobs').length > 0]
  },
  firstQueueWaitMs() {
    const rig = new QueueRig().start().create('jobs', 1, { keep: 'unfinished' })
    return [rig.add(1), () => isKeptAfterCommit(rig)]
  },
  restoredQueueWaitMs() {
    const lost = new ArchiveRig().start().create('jobs', 1, { archive: 'copy', keep: 'unfinished' }).add(1)
    lost.restart(2 * DAY_MS).pass(60_000)
    const rig = new ArchiveRig(lost.archive).start().restart(3 * DAY_MS)
    rig.run(rig.broker.archives.restore({ takeOver: true, acceptDataLoss: false }))
    return [rig, () => isKeptAfterCommit(rig)]
  },
  attemptHistoryMsMax() {
    const rig = new QueueRig().start().create('jobs', 1, FOREVER).put()
    rig.produce('jobs', ['a'])
    rig.settle(rig.receive(), { kind: 'nack', delayMs: 0, isDead: true, reason: 'no' })
    const hasEntry = (): boolean => {
      expect(rig.states()[0]).toEndWith('dead 1')
      const page = rig.run(rig.broker.queues.attempts.list(JOBS_QUEUE, { before: [], limit: 1 }))
      if ('kind' in page) throw new Error(page.kind)
      return page.entries.length > 0
    }
    return [rig, hasEntry]
  },
  scheduledEndedRetentionMs() {
    const rig = new BrokerRig().start().create('t', 1, FOREVER)
    const isDuplicate = (): boolean => {
      schedule(rig, 't', 1_000)
      rig.pass(3_000)
      return rig.values('t').length === 1
    }
    isDuplicate()
    return [rig, isDuplicate]
  },
  unnamedTransactionRetentionMs: () => commitTransaction(null, null),
  namedTransactionRetentionMs: () => commitTransaction('name', null),
  transactionRequestRetentionMs: () => commitTransaction(null, { keyHash: 'a'.repeat(32), digest: 'b'.repeat(16) }),
}

function schedule(rig: BrokerRig, topic: string, delayMs: number): void {
  const session = rig.run(rig.broker.schedules.open(buildProduceRequest(topic)))
  if (!(session instanceof DelayedProduceSession)) throw new Error(session.kind)
  session.add(new RecordFieldSpans(), 'id', session.nowMs + delayMs, delayMs)
  rig.run(session.finish())
}

function commitTransaction(name: string | null, request: { keyHash: string; digest: string } | null): Stored {
  const rig = new BrokerRig().start()
  const begin = () =>
    rig.run(rig.broker.transactions.begin({ name, request, timeoutMs: 1_000, waitMs: 0, partitions: [] }))
  const begun = begin()
  if (begun.kind !== 'begun') throw new Error(begun.kind)
  const { coordinator, ...id } = begun.handle
  const ending = { id, by: 'holder', isCommitted: true, result: '{}', waitMs: 1_000 } as const
  const commit = () => rig.run(rig.broker.transactions.end(coordinator, ending))
  commit()
  return [rig, () => (request === null ? commit().kind === 'ended' : begin().kind === 'request-kept')]
}

test.each(Object.keys(EXPIRIES) as (keyof typeof EXPIRIES)[])('%s treats downtime as the reference states', (name) => {
  withLimits(TEST_LIMITS, () => {
    const [rig, isKept] = SCENARIOS[name]()
    rig.pass(10_000)
    expect(isKept()).toBe(true)
    rig.restart(OFF_MS).pass(SHORT_MS - 30_000)
    expect(isKept()).toBe(!EXPIRIES[name].countsDowntime)
    rig.pass(SHORT_MS)
    expect(isKept()).toBe(false)
  })
})

test.each(['earliest', 'latest'] as const)('a group with from=%s continues at its offset after weeks', (from) => {
  const rig = new GroupRig().start().create('t', 1, FOREVER)
  rig.joined('g', 'm', ['t'], { from })
  rig.produce('t', ['read'])
  rig.commit('g', 'm', rig.poll('g', 'm').behind)
  rig.run(rig.broker.groups.leave('g', 'm'))
  rig.produce('t', ['unread'])
  rig.restart(OFF_MS).pass(60_000)
  rig.joined('g', 'm', ['t'], { from })
  expect(rig.poll('g', 'm').read).toEqual({ 0: ['unread'] })
})

test('a queue delivers its leased, retrying, unread and delayed jobs after weeks', () => {
  const rig = new QueueRig().start().create('jobs', 1, FOREVER).put()
  rig.produce('jobs', ['done', 'leased', 'retrying', 'unread'])
  const [done, , retrying] = rig.receive(3)
  rig.settle([done])
  rig.settle([retrying], { kind: 'nack', delayMs: limits.QUEUE_DELAY_MS_MAX, isDead: false, reason: null })
  schedule(rig, 'jobs', DAY_MS)
  rig.restart(OFF_MS).pass(60_000)
  expect(
    rig
      .receive()
      .map(({ offset }) => offset)
      .toSorted((a, b) => a - b),
  ).toEqual([1, 2, 3, 4])
})
