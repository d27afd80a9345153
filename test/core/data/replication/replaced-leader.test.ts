// Tests a deposed leader that has not learned of its successor. Readers arrive from the new leader with positions that
// this replica does not have.

import { expect, test } from 'bun:test'
import { FetchService } from '../../../../src/core/data/fetch/fetch-service.ts'
import { resolveReplicaPosition } from '../../../../src/core/data/fetch/positions.ts'
import type { FetchRequest, FetchStart } from '../../../../src/core/data/contracts/index.ts'
import type { TopicRoutingTable } from '../../../../src/core/data/replicas/index.ts'
import { Replica, type ReplicaContext } from '../../../../src/core/data/replicas/replica.ts'
import { BrokerThroughputMetrics } from '../../../../src/core/data/replicas/traffic.ts'
import type { TopicImage } from '../../../../src/core/cluster/metadata/index.ts'
import type { Partition } from '../../../../src/core/storage/partition/index.ts'
import { buildFetchRequest } from '../../../support/broker-rig.ts'

const END_OFFSET = 10
const topic = { id: 'i', name: 't', partitions: [] } as unknown as TopicImage
const live = {
  startOffset: 0,
  endOffset: END_OFFSET,
  highWatermark: END_OFFSET,
  isCommitUnknown: false,
  readableEnd: () => END_OFFSET,
  endOffsetOfEpoch: (epoch: number) => ({ epoch: Math.min(epoch, 4), endOffset: epoch < 4 ? 5 : END_OFFSET }),
} as unknown as Partition

function resolvePosition(start: FetchStart, { leadsNow = true, hasLease = true, clamp = false }): unknown {
  const context = {
    nodeId: 1,
    traffic: new BrokerThroughputMetrics(),
    hasLease: () => hasLease,
    leadsNow: () => Promise.resolve(leadsNow),
  }
  const replica = new Replica(topic, 0, live, context as unknown as ReplicaContext)
  const request: FetchRequest = buildFetchRequest('t', { start, clamp })
  return resolveReplicaPosition(topic, replica, request)
}

const cursor = (offset: number, epoch: number): FetchStart => ({
  kind: 'cursor',
  entries: [{ topicId: null, partition: 0, offset, epoch }],
})

test.each([
  ['beyond the log end', { kind: 'offset', offset: END_OFFSET + 1 }, 'beyond-end'],
  ['beyond the log end with a later epoch', cursor(END_OFFSET + 1, 5), 'diverged'],
  ['in truncated records', cursor(6, 3), 'diverged'],
] as const)(
  'a fetch position %s yields not-leader on a deposed leader and a position error only on a confirmed one',
  async (_, start, kind) => {
    for (const clamp of [false, true]) {
      expect(await resolvePosition(start, { leadsNow: false, clamp })).toEqual({
        kind: 'not-leader',
        topic: 't',
        leader: null,
      })
    }
    expect(await resolvePosition(start, {})).toMatchObject({ kind })
    expect(await resolvePosition(start, { clamp: true })).toMatchObject({ jump: { refusal: { kind } } })
  },
)

test('a leader without a lease refuses to look up the latest offset, but accepts a read position given as a cursor', async () => {
  expect(await resolvePosition({ kind: 'latest' }, { hasLease: false })).toEqual({ kind: 'loading' })
  expect(await resolvePosition({ kind: 'latest' }, {})).toMatchObject({ offset: END_OFFSET })
  expect(await resolvePosition(cursor(3, 2), { hasLease: false })).toMatchObject({ offset: 3 })
})

test('a trim request fails with trim-unconfirmed if the leader is replaced before the trim completes', async () => {
  for (const isReplaced of [false, true]) {
    const replica = {
      highWatermark: END_OFFSET,
      startOffset: 0,
      isReplicated: false,
      isLeading: true,
      trim(beforeOffset: number) {
        this.startOffset = beforeOffset
        this.isLeading = !isReplaced
        return Promise.resolve('trimmed')
      },
    }
    const route = { topic, replica: () => replica } as unknown as TopicRoutingTable
    const path = new FetchService({} as ConstructorParameters<typeof FetchService>[0])
    const kind = isReplaced ? { kind: 'trim-unconfirmed' } : {}
    expect(await path.trimLocal(route, 0, 5)).toMatchObject({ ...kind, logStartOffset: 5 })
  }
})
