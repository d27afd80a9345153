import { describe, expect, test } from 'bun:test'
import { limits, type TopicId, type TransactionId } from '../../../../../src/core/foundation/base/index.ts'
import { UnreadableRecordError } from '../../../../../src/core/foundation/machine/index.ts'
import { transactionRecordCodec } from '../../../../../src/core/services/transactions/index.ts'
import { TransactionMachineRig } from './transaction-rig.ts'

const ORDERS = 'o'.repeat(20) as TopicId
const ordersPartition = (partition: number): { topicId: TopicId; partition: number } => ({ topicId: ORDERS, partition })

describe('transaction lifecycle', () => {
  test('a committed transaction accepts no further participants, and reports completion only after its markers are written', () => {
    const rig = new TransactionMachineRig()
    const id = rig.begun()
    expect(rig.ask({ kind: 'join', id, partitions: [ordersPartition(0), ordersPartition(1)], groups: ['g'] })).toEqual({
      kind: 'joined',
    })
    expect(rig.end(id, true)).toEqual({ kind: 'ended', isCommitted: true, isComplete: false })
    expect(rig.ask({ kind: 'join', id, partitions: [ordersPartition(2)], groups: [] })).toEqual({
      kind: 'transaction-ended',
      isCommitted: true,
      by: 'holder',
    })
    rig.complete(id)
    expect(rig.end(id, true)).toEqual({ kind: 'ended', isCommitted: true, isComplete: true })
  })

  test('a transaction without participants completes as soon as it commits', () => {
    const rig = new TransactionMachineRig()
    expect(rig.end(rig.begun(), true)).toEqual({ kind: 'ended', isCommitted: true, isComplete: true })
  })

  test('accepts a repeated commit or abort, but rejects an abort after a commit and a commit after an abort', () => {
    const rig = new TransactionMachineRig()
    for (const isCommitted of [true, false]) {
      const id = rig.begun({ partitions: [ordersPartition(0)] })
      rig.end(id, isCommitted)
      expect(rig.end(id, isCommitted).kind).toBe('ended')
      expect(rig.end(id, !isCommitted)).toEqual({ kind: 'transaction-ended', isCommitted, by: 'holder' })
      rig.complete(id)
      expect(rig.end(id, isCommitted).kind).toBe('ended')
      expect(rig.end(id, !isCommitted).kind).toBe('transaction-ended')
    }
  })

  test('aborts a transaction when its timeout expires', () => {
    const rig = new TransactionMachineRig()
    const id = rig.begun({ timeoutMs: 5_000, partitions: [ordersPartition(0)] })
    rig.wait(4_999)
    expect(rig.ask({ kind: 'describe', id })).toMatchObject({ transaction: { state: 'open' } })
    rig.wait(1)
    expect(rig.ask({ kind: 'describe', id })).toMatchObject({ transaction: { state: 'aborting', by: 'time-out' } })
    expect(rig.end(id, true)).toEqual({ kind: 'transaction-ended', isCommitted: false, by: 'time-out' })
    expect(rig.end(id, false).kind).toBe('ended')
  })

  test('coordinator failovers do not restart the transaction timeout', () => {
    const rig = new TransactionMachineRig()
    const id = rig.begun({ timeoutMs: 60_000, partitions: [ordersPartition(0)] })
    for (let i = 0; i < 14; i++) {
      rig.wait(4_000)
      rig.reload()
    }
    expect(rig.ask({ kind: 'describe', id })).toMatchObject({ transaction: { state: 'open' } })
    rig.wait(9_000)
    expect(rig.ask({ kind: 'describe', id })).toMatchObject({ transaction: { state: 'aborting', by: 'time-out' } })
  })

  test('times out a transaction that began while the wall clock was ahead', () => {
    const rig = new TransactionMachineRig()
    const id = rig.begun({ timeoutMs: 8_000, partitions: [ordersPartition(0)] })
    rig.now -= 900_000
    rig.reload()
    rig.wait(4_000)
    expect(rig.ask({ kind: 'describe', id })).toMatchObject({ transaction: { state: 'open' } })
    rig.wait(10_000)
    expect(rig.ask({ kind: 'describe', id })).toMatchObject({ transaction: { state: 'aborting', by: 'time-out' } })
  })

  test('rejects a wrong token, producer id or epoch with unknown-transaction, but lets an operator abort without a token', () => {
    const rig = new TransactionMachineRig()
    const id = rig.begun()
    for (const other of [{ token: 'other' }, { producerId: 7 }, { producerEpoch: id.producerEpoch + 1 }]) {
      expect(rig.end({ ...id, ...other }, true)).toEqual({ kind: 'unknown-transaction' })
    }
    expect(
      rig.ask({ kind: 'end', id: { ...id, token: null }, by: 'operator', isCommitted: false, result: null }).kind,
    ).toBe('ended')
    expect(rig.end(id, true)).toMatchObject({ kind: 'transaction-ended', by: 'operator' })
  })
})

describe('transactional producer ids', () => {
  test('reuses a producer id and remembers the outcome of each of its transactions', () => {
    const rig = new TransactionMachineRig()
    const ids = Array.from({ length: 20 }, (_, i) => {
      const id = rig.begun()
      rig.end(id, i % 3 > 0)
      return id
    })
    expect(new Set(ids.map(({ producerId }) => producerId)).size).toBe(1)
    rig.reload()
    for (const [i, id] of ids.entries()) {
      expect(rig.end(id, i % 3 > 0).kind).toBe('ended')
      expect(rig.end(id, i % 3 === 0)).toMatchObject({ kind: 'transaction-ended', isCommitted: i % 3 > 0 })
    }
  })

  test('does not reuse a producer id if that would evict an outcome from the last two minutes', () => {
    const rig = new TransactionMachineRig()
    const ended: ReturnType<TransactionMachineRig['begun']>[] = []
    const known = new Map<number, number>()
    for (let i = 0; i < 1_000; i++) {
      const id = rig.begun()
      rig.end(id, true)
      ended.push(id)
      known.set(ended.length - 1, rig.now)
      rig.now += 997
      const [oldest] = known
      if (rig.now - oldest[1] > 120_000) known.delete(oldest[0])
      else expect(rig.end(ended[oldest[0]], true).kind).toBe('ended')
    }
    expect(new Set(ended.map(({ producerId }) => producerId)).size).toBeLessThan(8)
  })

  test('the transaction coordinator removes the state of a producer id that has been idle for 11 minutes', () => {
    const rig = new TransactionMachineRig()
    const id = rig.begun()
    rig.end(id, true)
    rig.wait(11 * 60_000)
    expect(rig.log.size).toBe(0)
    expect(rig.end(id, true)).toEqual({ kind: 'unknown-transaction' })
  })
})

describe('named transactions', () => {
  test('the transaction coordinator retains the outcomes of thousands of transactions, and evicts the oldest only if commits and aborts alternate often', () => {
    const rig = new TransactionMachineRig()
    const outcomeOf = (id: ReturnType<TransactionMachineRig['begun']>): boolean | string => {
      const reply = rig.end(id, true)
      return reply.kind === 'ended' || (reply.kind === 'transaction-ended' ? reply.isCommitted : reply.kind)
    }
    const begun = Array.from({ length: 5_000 }, (_, i) => {
      const id = rig.begun({ name: 'fast' })
      rig.end(id, i % 50 > 0)
      return id
    })
    rig.begun({ name: 'fast' })
    for (const [i, id] of begun.entries()) expect(outcomeOf(id)).toBe(i % 50 > 0 || 'transaction-fenced')
    const by = Array.from({ length: 3_000 }, (_, i) => {
      const id = rig.begun({ name: 'turns' })
      rig.end(id, i % 2 > 0)
      return id
    })
    expect(outcomeOf(by[1])).toBe('transaction-expired')
    expect(outcomeOf(by[1_001])).toBe(true)
  })

  test('beginning a transaction under the same name aborts the open one and fences its producer', () => {
    const rig = new TransactionMachineRig()
    const first = rig.begun({ name: 'worker', partitions: [ordersPartition(0)] })
    const { producerId, producerEpoch } = first
    expect(rig.begin({ name: 'worker' })).toEqual({ kind: 'wait-for', producerId, producerEpoch })
    expect(rig.end(first, true)).toEqual({ kind: 'transaction-fenced', currentEpoch: producerEpoch + 1 })
    expect(rig.begin({ name: 'worker' }).kind).toBe('wait-for')
    rig.complete(first)
    const second = rig.begun({ name: 'worker' })
    expect(second).toMatchObject({ producerId, producerEpoch: producerEpoch + 1 })
    const fenced = { kind: 'transaction-fenced', currentEpoch: producerEpoch + 1 } as const
    expect(rig.end(first, true)).toEqual(fenced)
    expect(rig.ask({ kind: 'join', id: first, partitions: [ordersPartition(1)], groups: [] })).toEqual(fenced)
    expect(rig.end(second, true).kind).toBe('ended')
  })

  test('different principals can use the same transaction name concurrently', () => {
    const rig = new TransactionMachineRig()
    const { producerId } = rig.begun({ name: 'worker' })
    const ann = { name: 'worker', owner: 'ann' }
    const ben = { name: 'worker', owner: 'ben' }
    // A name that was first used without an owner passes to the first principal that uses it.
    expect(rig.begin(ann)).toMatchObject({ kind: 'wait-for', producerId })
    const first = rig.begun(ann)
    expect(first.producerId).toBe(producerId)
    const other = rig.begun(ben)
    expect(other.producerId).not.toBe(producerId)
    rig.reload()
    expect(rig.begin(ann)).toMatchObject({ kind: 'wait-for', producerId })
    expect(rig.ask({ kind: 'describe', id: other })).toMatchObject({ transaction: { state: 'open' } })
    expect(rig.begin(ben)).toMatchObject({ kind: 'wait-for', producerId: other.producerId })
  })

  test('a late commit of an aborted transaction does not affect the next transaction with the same name', () => {
    const rig = new TransactionMachineRig()
    const first = rig.begun({ name: 'worker' })
    rig.end(first, false)
    const second = rig.begun({ name: 'worker', partitions: [ordersPartition(0)] })
    expect(rig.end(first, true).kind).toBe('transaction-fenced')
    expect(rig.end(first, false).kind).toBe('ended')
    expect(rig.ask({ kind: 'describe', id: second })).toMatchObject({ transaction: { state: 'open' } })
  })

  test('rejects adding a participant to a committed transaction with transaction-ended', () => {
    const rig = new TransactionMachineRig()
    const first = rig.begun({ name: 'worker' })
    rig.end(first, true)
    rig.begun({ name: 'worker' })
    const late = rig.ask({ kind: 'join', id: first, partitions: [ordersPartition(0)], groups: [] })
    expect(late).toEqual({ kind: 'transaction-ended', isCommitted: true, by: null })
  })
})

describe('one-shot transaction with an idempotency key', () => {
  const request = { keyHash: 'a'.repeat(32), digest: 'd1' }

  test('a transactional request retried with the same idempotency key waits for the original request and then receives its stored result', () => {
    const rig = new TransactionMachineRig()
    const id = rig.begun({ request, partitions: [ordersPartition(0)] })
    expect(rig.begin({ request })).toMatchObject({ kind: 'wait-for', producerEpoch: id.producerEpoch })
    rig.end(id, true, '{"count":1}')
    rig.reload(true)
    expect(rig.begin({ request })).toEqual({ kind: 'request-kept', result: '{"count":1}' })
    expect(rig.begin({ request: { ...request, digest: 'd2' } })).toEqual({ kind: 'request-conflict' })
    rig.wait(25 * 60 * 60_000)
    expect(rig.begin({ request: { ...request, digest: 'd2' } }).kind).toBe('begun')
  })

  test('a duplicate begin command returns the same transaction, but a separate retry with the same idempotency key must wait', () => {
    const rig = new TransactionMachineRig()
    const runner = { nodeId: 1, epoch: 1, attempt: 7 }
    const begun = rig.begin({ request, runner, partitions: [ordersPartition(0)] })
    rig.reload(true)
    expect(rig.begin({ request, runner, partitions: [ordersPartition(0)] })).toEqual(begun)
    expect(rig.begin({ request, runner: { ...runner, attempt: 8 } }).kind).toBe('wait-for')
    rig.end((begun as { id: TransactionId }).id, false)
    expect(rig.begun({ request, runner })).not.toEqual((begun as { id: TransactionId }).id)
  })

  test('a retry starts a new transaction if the first one was aborted', () => {
    const rig = new TransactionMachineRig()
    const id = rig.begun({ request, partitions: [ordersPartition(0)], timeoutMs: 1_000 })
    rig.wait(1_000)
    const next = rig.begun({ request })
    expect(next.producerId).not.toBe(id.producerId)
    expect(rig.end(next, true, 'second').kind).toBe('ended')
    expect(rig.begin({ request })).toEqual({ kind: 'request-kept', result: 'second' })
  })
})

describe('transaction limits', () => {
  test('if adding participants would exceed the partition or group limit of a transaction, none of them is added', () => {
    const rig = new TransactionMachineRig()
    const id = rig.begun()
    const partitions = Array.from({ length: limits.TRANSACTION_PARTITIONS_MAX }, (_, partition) =>
      ordersPartition(partition),
    )
    expect(rig.ask({ kind: 'join', id, partitions: [...partitions, ordersPartition(5_000)], groups: [] })).toEqual({
      kind: 'transaction-too-large',
      what: 'partitions',
      max: limits.TRANSACTION_PARTITIONS_MAX,
    })
    expect(rig.ask({ kind: 'describe', id })).toMatchObject({ transaction: { partitions: [] } })
    expect(rig.ask({ kind: 'join', id, partitions, groups: [] }).kind).toBe('joined')
    const groups = Array.from({ length: limits.TRANSACTION_GROUPS_MAX + 1 }, (_, i) => `g${i}`)
    expect(rig.ask({ kind: 'join', id, partitions: [], groups }).kind).toBe('transaction-too-large')
  })

  test('rejects a begin if the coordinator has the maximum number of open transactions', () => {
    const rig = new TransactionMachineRig()
    for (let i = 0; i < limits.TRANSACTIONS_PER_COORDINATOR_MAX; i++) rig.begun()
    expect(rig.begin().kind).toBe('too-many-transactions')
  })
})

describe('transaction record format', () => {
  const encoder = new TextEncoder()
  const good = { digest: 'd', producerId: 1, producerEpoch: 1, result: null }
  const key = encoder.encode(`key/${'a'.repeat(32)}`)

  test('decoding a transaction record with an unknown key or an invalid value throws UnreadableRecordError', () => {
    expect(transactionRecordCodec.decode({ key, value: encoder.encode(JSON.stringify(good)) })).toMatchObject(good)
    for (const value of ['{', '[]', JSON.stringify({ ...good, more: 1 }), JSON.stringify({ ...good, digest: 1 })]) {
      expect(() => transactionRecordCodec.decode({ key, value: encoder.encode(value) })).toThrow(UnreadableRecordError)
    }
    expect(() => transactionRecordCodec.decode({ key: encoder.encode('other/1'), value: null })).toThrow(
      UnreadableRecordError,
    )
  })
})

test.each([null, 'worker'])(
  'after a data loss, a transaction with the name %p gets a producer id that is new',
  (name) => {
    const rig = new TransactionMachineRig()
    const before = rig.begun({ name })
    rig.end(before, true)
    rig.reload(false, 40)
    const after = rig.begun({ name })
    expect(after.producerId).not.toBe(before.producerId)
    rig.end(after, true)
    rig.reload(true, 40)
    expect(rig.begun({ name })).toMatchObject({ producerId: after.producerId, producerEpoch: 2 })
    expect(rig.ask({ kind: 'describe', id: before })).toMatchObject({ transaction: { state: 'committed' } })
  },
)

describe('a data loss in a partition', () => {
  const request = { keyHash: 'a'.repeat(32), digest: 'd' }

  // `a` and `b` add partition 0 and 1 to the transaction. `A` and `B` lose data in them.
  test.each([
    ['ABab', true],
    ['aBb', true],
    ['aB', true],
    ['aA', false],
    ['AaA', false],
    ['aABb', false],
    ['aAa', false],
    ['AabB', false],
  ])('in the order %s allows the commit: %p', (steps, isCommitted) => {
    const rig = new TransactionMachineRig()
    const id = rig.begun({ name: 'worker' })
    for (const [i, step] of [...steps].entries()) {
      const partition = 'ab'.indexOf(step.toLowerCase())
      if (/[ab]/.test(step)) rig.ask({ kind: 'join', id, partitions: [ordersPartition(partition)], groups: [] })
      else rig.losses.set(partition, [{ epoch: i + 1, offset: null }])
      rig.reload()
    }
    expect(rig.end(id, true)).toMatchObject({ kind: isCommitted ? 'ended' : 'transaction-ended', isCommitted })
    rig.complete(id)
    const next = rig.begun({ name: 'worker', partitions: [ordersPartition(0)] })
    expect(rig.end(next, true)).toMatchObject({ kind: 'ended', isCommitted: true })
  })

  test('voids only the stored results of earlier transactions in that partition', () => {
    const rig = new TransactionMachineRig()
    rig.losses.set(0, [{ epoch: 1, offset: 0 }])
    rig.end(rig.begun({ request, partitions: [ordersPartition(0)] }), true, 'done')
    rig.losses.set(1, [{ epoch: 2, offset: 0 }])
    rig.reload()
    expect(rig.begin({ request })).toEqual({ kind: 'request-kept', result: 'done' })
    rig.losses.set(0, [{ epoch: 3, offset: 0 }])
    expect(rig.begin({ request })).toEqual({ kind: 'request-lost', lossEpoch: 3 })
  })
})
