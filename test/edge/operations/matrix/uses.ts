// The rows of the matrix: everything that has a promise on a topic, apart from the queue and the group of each cell.

import type { Effect, Use } from '../../../../src/core/services/changes/index.ts'
import type { FrontEndRig } from '../front-end-rig.ts'
import { PUSH } from './changes.ts'

/** Tells whether a promise holds, by the kind of harm that breaks it. It runs before and after the change. */
type Probes = Partial<Record<Effect['kind'], () => boolean>>

export interface Row {
  /** The subjects of the effects that count as a prediction for this use, besides the topic as a whole. */
  readonly subjects: readonly Use['kind'][]
  readonly config?: object
  readonly suffix?: string
  readonly isSqs?: true
  /** Restricts a costly row to the columns that change one of these settings. */
  readonly onlyFor?: readonly string[]
  /** Whether every run has a cell for each state of the readers. */
  readonly needsAllReaders?: true
  setUp(rig: FrontEndRig, topic: string): Probes
}

const value = 'the value of a probe'
const write = (rig: FrontEndRig, topic: string, record: object, query = '') =>
  rig.http('POST', `topics/${topic}/records${query}`, [{ value, ...record }])

function sumOfEnds({ broker }: FrontEndRig, topic: string): number {
  const route = broker.routeOf(topic)
  return 'kind' in route ? 0 : route.replicas.reduce((sum, { endOffset }) => sum + endOffset, 0)
}

/** Whether `act` makes the broker append to the topic. */
function appends(rig: FrontEndRig, topic: string, act: () => unknown): boolean {
  const before = sumOfEnds(rig, topic)
  act()
  for (let waits = 0; waits < 5 && sumOfEnds(rig, topic) === before; waits++) rig.pass(20)
  return sumOfEnds(rig, topic) > before
}

/** A queue on another topic that writes to this one when it settles a job. */
function feedingQueue(subject: Use['kind'], setting: string, settle: 'ack' | 'nack'): Row {
  return {
    subjects: [subject],
    setUp(rig, topic) {
      const queue = `topics/${topic}-source/queues/q`
      rig.http('PUT', queue, { [setting]: topic })
      const runJob = () => {
        write(rig, `${topic}-source`, {})
        const receipts = rig
          .http('POST', `${queue}/receive`)
          .records?.map(({ receipt }: { receipt: string }) => receipt)
        if (setting === 'progress') rig.http('POST', `${queue}/extend`, { receipts, progress: [1] })
        rig.http('POST', `${queue}/${settle}`, { receipts, ...(settle === 'nack' && { dead: true }) })
      }
      return { stops: () => appends(rig, topic, runJob) }
    },
  }
}

const sqsQueue =
  (fields: object): Row['setUp'] =>
  (rig, topic) => ({
    stops: () => rig.sqs('SendMessage', { QueueUrl: topic, MessageBody: `${value} ${rig.clock.now()}`, ...fields }).ok,
  })

export const ROWS: Record<string, Row> = {
  keyless: { subjects: ['records'], setUp: (rig, topic) => ({ stops: () => write(rig, topic, {}).ok }) },
  large: {
    subjects: ['records'],
    config: { recordBytesMax: 4 << 20 },
    onlyFor: ['recordBytesMax', 'cleanup', 'compression', 'keyIndex', 'archive'],
    setUp: (rig, topic) => ({ stops: () => write(rig, topic, { key: 'k', value: 'x'.repeat(2_200_000) }).ok }),
  },
  expiring: {
    subjects: ['records'],
    setUp: (rig, topic) => ({ stops: () => write(rig, topic, { key: 'k', ttlMs: 3_600_000 }).ok }),
  },
  keyed: {
    needsAllReaders: true,
    subjects: ['records'],
    setUp(rig, topic) {
      const homes = new Map<string, number>()
      const staysInOrder = (key: string): boolean => {
        const partition = write(rig, topic, { key }).partitions?.[0].partition
        // Readers finish the partitions from before a resize first.
        return (
          partition === undefined ||
          homes.getOrInsert(key, partition) === partition ||
          rig.broker.image.topicNamed(topic)?.resizes !== undefined
        )
      }
      return {
        stops: () => write(rig, topic, { key: 'k' }).ok,
        reorders: () => ['u', 'v', 'w', 'x'].every(staysInOrder),
      }
    },
  },
  idempotent: {
    subjects: ['records'],
    setUp(rig, topic) {
      const send = () =>
        rig.http('POST', `topics/${topic}/records`, [{ key: 'k', value }], { 'idempotency-key': 'once' })
      send()
      return { repeats: () => !appends(rig, topic, send) }
    },
  },
  transactional: {
    subjects: ['records'],
    setUp: (rig, topic) => ({
      stops() {
        const { transaction } = rig.http('POST', 'transactions', {})
        const { ok } = write(rig, topic, { key: 'k' }, `?transaction=${transaction}`)
        return rig.http('POST', `transactions/${transaction}/commit`).ok && ok
      },
    }),
  },
  kafka: {
    subjects: ['kafka'],
    setUp: (rig, topic) => ({ stops: () => typeof rig.write(topic, [{ key: 'k', value }]) === 'number' }),
  },
  sqs: { subjects: ['sqs'], isSqs: true, setUp: sqsQueue({}) },
  fifo: {
    subjects: ['sqs'],
    isSqs: true,
    suffix: '.fifo',
    setUp: sqsQueue({ MessageGroupId: 'k', MessageDeduplicationId: 'd' }),
  },
  webhook: {
    subjects: ['webhook'],
    setUp(rig, topic) {
      const { url } = rig.http('PUT', `topics/${topic}/webhooks/w`, {})
      return { stops: () => rig.http('POST', url, { value }).ok }
    },
  },
  push: {
    subjects: ['queue', 'records'],
    setUp(rig, topic) {
      rig.http('PUT', `topics/${topic}/queues/p`, { from: 'earliest', tags: ['a'], push: PUSH })
      const arrives = (tag: string): boolean => {
        const written = write(rig, topic, { key: 'k', tags: [tag] }).partitions?.[0]
        rig.pass(100)
        return rig.pushed.some(
          (one) => one.topic === topic && one.partition === written?.partition && one.offset === written.baseOffset,
        )
      }
      return { stops: () => arrives('a'), exposes: () => !arrives('b') }
    },
  },
  schedule: {
    subjects: ['schedule'],
    setUp(rig, topic) {
      rig.http('PUT', `schedules/${topic}`, { topic, every: '30d', record: { value } })
      return { stops: () => appends(rig, topic, () => rig.http('POST', `schedules/${topic}/run`)) }
    },
  },
  delayed: {
    subjects: ['delayed'],
    setUp(rig, topic) {
      write(rig, topic, {}, '?delay=10s')
      const produced = () => rig.broker.throughput.topic(topic).producedRecords
      const before = produced()
      let isDelivered = false
      rig.clock.after(12_000, () => (isDelivered = produced() > before))
      // A record that waits for replicas is no longer listed.
      const isHeldBack = () =>
        appends(rig, topic, () => [
          rig.http('PATCH', `topics/${topic}`, { config: { minInSyncReplicas: null } }),
          rig.pass(5_000),
        ])
      return {
        deletes: () =>
          isDelivered || rig.http('GET', `topics/${topic}/scheduled`).scheduled?.length > 0 || isHeldBack(),
      }
    },
  },
  'dead-letters': feedingQueue('dead-letters', 'deadLetter', 'nack'),
  results: { ...feedingQueue('results', 'results', 'ack'), config: { keyIndex: 'on' } },
  progress: { ...feedingQueue('progress', 'progress', 'ack'), config: { keyIndex: 'on' } },
  retries: {
    subjects: ['retries'],
    suffix: '.retry',
    setUp(rig, topic) {
      const [member, source] = [`groups/${topic.replace('.retry', '')}/members/m`, `${topic}-source`]
      const retry = () => {
        const offset = write(rig, source, {}).partitions[0].baseOffset
        rig.http('PUT', member, { topics: [source, topic] })
        rig.http('POST', `${member}/poll?wait=5s`)
        rig.http('POST', `${member}/retry`, { records: [{ topic: source, partition: 0, offset }], delayMs: 0 })
      }
      return { stops: () => appends(rig, topic, retry) }
    },
  },
  keys: {
    subjects: ['keys', 'records'],
    config: { keyIndex: 'on' },
    setUp: (rig, topic) => ({ stops: () => rig.http('PUT', `topics/${topic}/keys/k`, { value }).ok }),
  },
  archive: {
    subjects: ['archive', 'records'],
    needsAllReaders: true,
    config: { archive: 'copy', retentionBytes: 0 },
    setUp(rig, topic) {
      // Archived records become unreadable only when a later record is deleted without a copy.
      write(rig, topic, { key: 'u' }, '?delay=5s')
      return {}
    },
  },
}
