// Tests that a key index does a bounded amount of work in each event-loop step, however the records arrive.

import { afterEach, beforeEach, expect, mock, spyOn, test } from 'bun:test'
import { concatBytes, limits, TimeSlicer } from '../../../../src/core/foundation/base/index.ts'
import { KeyIndexBudget } from '../../../../src/core/storage/partition/index.ts'
import { KeyTable } from '../../../../src/core/storage/partition/keys/key-table.ts'
import { BatchBuilder, HashSlotToPartitionTable, RecordFieldSpans } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SubscriptionRig } from '../../../edge/frontends/subscriptions/subscription-rig.ts'
import { SimClock } from '../../../sim/clock.ts'
import { SimRandom } from '../../../sim/random.ts'
import { BrokerRig, buildProduceRequest, decodeBatchRecords } from '../../../support/broker-rig.ts'
import { assignLeadership, createLeaderAssignment, openThreeReplicas } from '../../storage/partition/replica-bench.ts'

const STEP_KEYS_MAX = 12_000
const STEP_INFLATED_BYTES_MAX = 4 * 1024 * 1024
const encoder = new TextEncoder()
const inflate = bunCodec.inflate.bind(bunCodec)
const most = { keys: 0, inflatedBytes: 0 }

beforeEach(() => {
  const step = { keys: 0, inflatedBytes: 0 }
  Object.assign(most, step)
  const add = (name: keyof typeof step, count: number) => (most[name] = Math.max(most[name], (step[name] += count)))
  const turn = Reflect.get(SimClock.prototype, 'turn')
  spyOn(SimClock.prototype, 'turn').mockImplementation(function (this: SimClock, run) {
    Object.assign(step, { keys: 0, inflatedBytes: 0 })
    turn.call(this, run)
  })
  // Virtual time stands still within a step, so a time slice would never end.
  spyOn(TimeSlicer.prototype, 'pause').mockImplementation(() => void Object.assign(step, { keys: 0, inflatedBytes: 0 }))
  const update = Reflect.get(KeyTable.prototype, 'update')
  spyOn(KeyTable.prototype, 'update').mockImplementation(function (this: KeyTable, ...given) {
    add('keys', given[0].count)
    return update.apply(this, given)
  })
  spyOn(bunCodec, 'inflate').mockImplementation((...given) => {
    add('inflatedBytes', given[2])
    return inflate(...given)
  })
  // The virtual clock cannot wait for another thread.
  spyOn(bunCodec, 'inflateAsync').mockImplementation(async (...given) => inflate(...given))
})

afterEach(() => mock.restore())

function expectShortSteps(): void {
  expect(most.keys).toBeWithin(1, STEP_KEYS_MAX + 1)
  expect(most.inflatedBytes).toBeLessThanOrEqual(STEP_INFLATED_BYTES_MAX)
}

/** Builds compressed batches with the keys from `k0`. */
function buildBatches(batchCount: number, recordsPerBatch: number, valueBytes: number): Uint8Array[] {
  const builder = new BatchBuilder(bunCodec, limits.BATCH_INFLATED_BYTES_MAX)
  const record = Object.assign(new RecordFieldSpans(), { value: new Uint8Array(valueBytes), valueEnd: valueBytes })
  const random = new SimRandom(1, 'values')
  return Array.from({ length: batchCount }, (_, batch) => {
    for (let i = 0; i < recordsPerBatch; i++) {
      const key = encoder.encode(`k${batch * recordsPerBatch + i}`)
      random.fill(record.value.subarray(0, valueBytes >> 5))
      builder.add(Object.assign(record, { key, keyStart: 0, keyEnd: key.length }), 1)
    }
    return builder.finish({ compression: 'zstd' })
  })
}

const SHAPES = [
  ['many small records', 8, 4_000, 1],
  ['one batch that expands greatly', 1, 100, 60_000],
] as const

test.each(SHAPES)('a leader indexes a request with %s in short steps', (_, batchCount, recordsPerBatch, valueBytes) => {
  const rig = new BrokerRig().start().create('t', 1, { keyIndex: 'on' })
  const body = concatBytes(buildBatches(batchCount, recordsPerBatch, valueBytes))
  const outcome = rig.run(rig.broker.produceBatches({ ...buildProduceRequest('t'), partition: 0 }, body))
  const keys = batchCount * recordsPerBatch
  expect(outcome).toMatchObject({ refusal: null, count: keys })
  expect(rig.broker.keyIndexTotals).toMatchObject({ keys, scannedRecords: 0 })
  const read = rig.run(rig.broker.keys.read({ topic: 't', key: encoder.encode(`k${keys - 1}`) }))
  expect(read.kind === 'found' && decodeBatchRecords(read.batch)[0].offset).toBe(keys - 1)
  expectShortSteps()
})

test('a WebSocket produce that is indexed in several steps stays ahead of the next one', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t', 1, { keyIndex: 'on' })
  const socket = rig.connect()
  const records = Array.from({ length: 30_000 }, (_, i) => ({ key: `k${i}`, value: 1 }))
  socket.say({ op: 'produce', id: 'large', topic: 't', records })
  socket.say({ op: 'produce', id: 'small', topic: 't', records: records.slice(0, 1) })
  rig.pass(100)
  const responses = Object.fromEntries(socket.of('produced').map((message) => [message.id, message]))
  expect(responses).toMatchObject({ large: { count: 30_000 }, small: { partitions: [{ baseOffset: 30_000 }] } })
  expectShortSteps()
})

test.each([...SHAPES, ['many large compressed records', 20, 1, 900_000]] as const)(
  'a follower indexes a response with %s in short steps',
  (_, batchCount, recordsPerBatch, valueBytes) => {
    const [leader, follower] = openThreeReplicas()
    assignLeadership(leader, createLeaderAssignment(1, [1]))
    follower.partition.becomeFollower(1)
    const placement = { partition: 0, partitions: [0], slots: new HashSlotToPartitionTable([0]) }
    follower.partition.configureKeyIndex(placement, new KeyIndexBudget(new SimRandom(1, 'secret')))
    follower.settle()
    for (const batch of buildBatches(batchCount, recordsPerBatch, valueBytes)) leader.partition.append(batch, {})
    leader.settle()
    const read = leader.run(Promise.resolve(leader.partition.readForFollower(0, 1 << 22)))
    if (read.kind !== 'batches') throw new Error(read.kind)
    expect(follower.partition.appendFromLeader(read.bytes.slice(), leader.partition.leaderEnds)).toBeNull()
    follower.settle()
    const index = follower.partition.keyIndex!
    const keys = batchCount * recordsPerBatch
    expect([index.state, index.count]).toEqual(['ready', keys])
    expect(index.find(encoder.encode(`k${keys - 1}`))?.offset).toBe(keys - 1)
    expectShortSteps()
  },
)
