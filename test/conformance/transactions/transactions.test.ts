// Tests transactions through the API: their records become visible atomically, and each transaction ends exactly once.

import { describe, expect, test } from 'bun:test'
import { BatchAttribute, NO_SEQUENCE } from '../../../src/core/storage/record/index.ts'
import { buildBatchFromRecords } from '../../core/storage/record/batch-draft.ts'
import { createPlainRecord } from '../../core/storage/record/plain-record.ts'
import {
  type TestResponse,
  sendRequest,
  createTopic,
  expectProblem,
  uniqueTopicName,
  sendGet,
  sendPost,
  type FetchedRecord,
  fetchRecords,
  sendJson,
} from '../client.ts'
import {
  expectOk,
  fillPartition,
  uniqueGroupName,
  GroupTestClient,
  type GroupPollResponse,
} from '../groups/group-client.ts'
import { ValidatingSocketClient } from '../socket-client.ts'
import { forEachTarget, type ConformanceTarget } from '../target.ts'

let names = 0

/** Returns helpers that begin, write to and end transactions and read back values. */
function createTransactionHelpers(target: () => ConformanceTarget) {
  async function begin(ask: Record<string, unknown> = {}): Promise<string> {
    const begun = await sendJson(target(), 'POST', '/v1/transactions', ask)
    expect([begun.status, begun.text]).toEqual([201, begun.text])
    return String(begun.json['transaction'])
  }

  const end = (transaction: string, verb: 'commit' | 'abort', query = ''): Promise<TestResponse> =>
    sendRequest(target(), 'POST', `/v1/transactions/${transaction}/${verb}${query}`)

  const put = (topic: string, transaction: string, ...values: unknown[]): Promise<TestResponse> =>
    sendJson(target(), 'POST', `/v1/topics/${topic}/records?transaction=${transaction}`, {
      records: values.map((value, i) => ({ key: `${String(value)}/${i}`, value })),
    })

  const valuesIn = async (topic: string, query = ''): Promise<unknown[]> =>
    (await fetchRecords(target(), `/v1/topics/${topic}/records?limit=1000${query}`))
      .map(({ value }) => value)
      .sort((a, b) => (String(a) < String(b) ? -1 : 1))

  return { begin, end, put, valuesIn }
}

forEachTarget((target) => {
  const { begin, end, put, valuesIn } = createTransactionHelpers(target)

  describe('committed transactions', () => {
    test('records in several topics and partitions become visible together, and only after the commit', async () => {
      const [a, b] = [uniqueTopicName(), uniqueTopicName()]
      await createTopic(target(), a, 4)
      await createTopic(target(), b, 2)
      const transaction = await begin()
      expectOk(await put(a, transaction, 1, 2, 3, 4, 5, 6))
      expectOk(await put(b, transaction, 7, 8))
      expect([await valuesIn(a), await valuesIn(b)]).toEqual([[], []])
      expect(expectOk(await end(transaction, 'commit'))).toEqual({ transaction, state: 'committed', visible: true })
      expect([await valuesIn(a), await valuesIn(b)]).toEqual([
        [1, 2, 3, 4, 5, 6],
        [7, 8],
      ])
    })

    test('an open transaction hides later records, and its records keep their offsets after the commit', async () => {
      const topic = uniqueTopicName()
      await createTopic(target(), topic, 1)
      const transaction = await begin()
      expectOk(await put(topic, transaction, 'in'))
      expectOk(await sendPost(target(), `/v1/topics/${topic}/records`, 'behind'))
      expect(await valuesIn(topic)).toEqual([])
      await end(transaction, 'commit')
      const records = await fetchRecords(target(), `/v1/topics/${topic}/records`)
      expect(records.map(({ offset }) => offset)).toEqual([0, 1])
    })

    test('a transaction accepts raw and line-split bodies and deduplicates by Idempotency-Key', async () => {
      const topic = uniqueTopicName()
      await createTopic(target(), topic, 1)
      const transaction = await begin()
      const path = `/v1/topics/${topic}/records?transaction=${transaction}`
      const key = { 'idempotency-key': 'once' }
      const first = expectOk(await sendPost(target(), path, 'raw', key))
      expect(expectOk(await sendPost(target(), path, 'raw', key))).toEqual(first)
      expectOk(await sendPost(target(), `${path}&split=lines`, 'one\ntwo\n'))
      await end(transaction, 'commit')
      expect((await fetchRecords(target(), `/v1/topics/${topic}/records`)).length).toBe(3)
    })
  })

  test("a binary batch joins a transaction only if it has that transaction's producer id and epoch", async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    for (const verb of ['abort', 'commit'] as const) {
      const { json } = await sendJson(target(), 'POST', '/v1/transactions', {})
      const begun = json as { transaction: string; producerId: number; producerEpoch: number }
      const send = (producerEpoch: number): Promise<TestResponse> => {
        const header = { attributes: BatchAttribute.transactional, baseSequence: NO_SEQUENCE }
        const batch = buildBatchFromRecords([createPlainRecord({ value: verb })], {
          ...header,
          producerId: begun.producerId,
          producerEpoch,
        })
        const path = `/v1/topics/${topic}/partitions/0/batches?transaction=${begun.transaction}`
        return sendPost(target(), path, batch, { 'content-type': 'application/vnd.naru.batch' })
      }
      expect((await send(begun.producerEpoch + 1)).json).toMatchObject({ outcome: 'none' })
      expectOk(await send(begun.producerEpoch))
      expect(await valuesIn(topic)).toEqual([])
      expectOk(await end(begun.transaction, verb))
      expectProblem(await send(begun.producerEpoch), 409, 'transaction-ended')
    }
    expect(await valuesIn(topic)).toHaveLength(1)
  })

  test('an Idempotency-Key is scoped to its transaction, so a retry after an abort writes the record again', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    const key = { 'idempotency-key': 'again' }
    const aborted = await begin()
    expectOk(await sendPost(target(), `/v1/topics/${topic}/records?transaction=${aborted}`, 'a', key))
    expectOk(await end(aborted, 'abort'))
    const next = await begin()
    expectOk(await sendPost(target(), `/v1/topics/${topic}/records?transaction=${next}`, 'a', key))
    expectOk(await end(next, 'commit'))
    expect(await valuesIn(topic)).toEqual(['a'])
  })

  test('a retry with an Idempotency-Key fails if its transaction was fenced or aborted, and is replayed if it committed', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    const name = `replaced-${names++}`
    const send = (transaction: string): Promise<TestResponse> =>
      sendPost(target(), `/v1/topics/${topic}/records?transaction=${transaction}`, 'v', { 'idempotency-key': 'lost' })
    const replaced = await begin({ name })
    expectOk(await send(replaced))
    const aborted = await begin({ name })
    expectProblem(await send(replaced), 409, 'fenced')
    expectOk(await send(aborted))
    expectOk(await end(aborted, 'abort'))
    expectProblem(await send(aborted), 409, 'transaction-ended')
    const committed = await begin()
    const kept = expectOk(await send(committed))
    expectOk(await end(committed, 'commit'))
    expect(expectOk(await send(committed))).toEqual(kept)
  })

  describe('aborted transactions', () => {
    test('an Idempotency-Key from an aborted transaction can be reused with a different body', async () => {
      const topic = uniqueTopicName()
      await createTopic(target(), topic, 1)
      for (const verb of ['abort', 'commit'] as const) {
        const transaction = await begin()
        const path = `/v1/topics/${topic}/records?transaction=${transaction}`
        expectOk(await sendPost(target(), path, verb, { 'idempotency-key': 'same' }))
        expectOk(await end(transaction, verb))
      }
      expect(await valuesIn(topic)).toEqual(['commit'])
    })

    test('a fetch skips aborted records and returns the records after them', async () => {
      const topic = uniqueTopicName()
      await createTopic(target(), topic, 1)
      const transaction = await begin()
      expectOk(await put(topic, transaction, 'never'))
      expect(expectOk(await end(transaction, 'abort'))).toMatchObject({ state: 'aborted', visible: true })
      expectOk(await sendPost(target(), `/v1/topics/${topic}/records`, 'kept'))
      const records = await fetchRecords(target(), `/v1/topics/${topic}/records`)
      expect(records.map(({ value }: FetchedRecord) => value)).toEqual(['kept'])
    })

    test('aborts a transaction when its timeout expires and rejects later writes and commits', async () => {
      const topic = uniqueTopicName()
      // On a busy host the transaction can time out before its first write, so retry with a longer timeout.
      const beginAndWrite = async (timeoutMs: number): Promise<string> => {
        const startMs = performance.now()
        const id = await begin({ timeoutMs })
        const written = await put(topic, id, 'late')
        if (written.status !== 200 && performance.now() - startMs >= timeoutMs) return beginAndWrite(2 * timeoutMs)
        expectOk(written)
        return id
      }
      const transaction = await beginAndWrite(1_000)
      const described = async (): Promise<unknown> =>
        (await sendGet(target(), `/v1/transactions/${transaction}`)).json['state']
      for (const untilMs = Date.now() + 20_000; (await described()) !== 'aborted';) {
        expect(Date.now()).toBeLessThan(untilMs)
        await Bun.sleep(50)
      }
      expectProblem(await end(transaction, 'commit'), 409, 'transaction-ended')
      expectProblem(await put(topic, transaction, 'later'), 409, 'transaction-ended')
      expect(await valuesIn(topic)).toEqual([])
    })
  })

  test('commit and abort are idempotent, but an abort after a commit or a commit after an abort is rejected', async () => {
    const topic = uniqueTopicName()
    for (const [verb, other] of [
      ['commit', 'abort'],
      ['abort', 'commit'],
    ] as const) {
      const transaction = await begin()
      expectOk(await put(topic, transaction, 1))
      const first = expectOk(await end(transaction, verb))
      expect(expectOk(await end(transaction, verb))).toEqual(first)
      expectProblem(await end(transaction, other), 409, 'transaction-ended')
      expectProblem(await put(topic, transaction, 2), 409, 'transaction-ended')
    }
    expect(await valuesIn(topic)).toEqual([1])
  })

  test('a late commit or abort does not affect the next transaction with the same name', async () => {
    const topic = uniqueTopicName()
    const name = `late-${names++}`
    for (const [verb, other] of [
      ['commit', 'abort'],
      ['abort', 'commit'],
    ] as const) {
      const before = await begin({ name })
      expectOk(await put(topic, before, verb))
      expectOk(await end(before, verb))
      const next = await begin({ name })
      expectOk(await put(topic, next, 'next'))
      expect(expectOk(await end(before, verb))).toMatchObject({ transaction: before })
      expect((await end(before, other)).status).toBe(409)
      expect(await valuesIn(topic)).toEqual(['commit'])
      expectOk(await end(next, 'abort'))
    }
    expect(await valuesIn(topic)).toEqual(['commit'])
  })

  test("retains a transaction's outcome after 100 later transactions with the same name", async () => {
    const name = `fast-${names++}`
    const first = await begin({ name })
    expectOk(await end(first, 'commit'))
    for (let n = 0; n < 100; n++) expectOk(await end(await begin({ name }), 'commit'))
    for (let n = 0; n < 3; n++) await begin({ name })
    expect(expectOk(await end(first, 'commit'))).toMatchObject({ state: 'committed' })
    expect(expectOk(await sendGet(target(), `/v1/transactions/${first}`))).toMatchObject({ state: 'committed' })
    expectProblem(await end(first, 'abort'), 409, 'transaction-ended')
    const late = await put(uniqueTopicName(), first, 1)
    expectProblem(late, 409, 'transaction-ended')
    expect(late.json).toMatchObject({ state: 'committed' })
  })

  test('beginning a transaction with a name in use aborts and fences the previous transaction', async () => {
    const topic = uniqueTopicName()
    const name = `worker-${names++}`
    const first = await begin({ name })
    expectOk(await put(topic, first, 'first'))
    const second = await begin({ name })
    expectProblem(await put(topic, first, 'late'), 409, 'fenced')
    expectProblem(await end(first, 'commit'), 409, 'fenced')
    expectOk(await put(topic, second, 'second'))
    expectOk(await end(second, 'commit'))
    expectProblem(await end(first, 'commit'), 409, 'fenced')
    expect(await valuesIn(topic)).toEqual(['second'])
  })

  describe('transactional group offsets', () => {
    test('commits group offsets together with the records and discards them on abort', async () => {
      const [input, output] = [uniqueTopicName(), uniqueTopicName()]
      await createTopic(target(), input, 1)
      await fillPartition(target(), input, 0, 3)
      const group = new GroupTestClient(target, uniqueGroupName())
      await group.join('m', { topics: [input] })
      const polled = await group.poll('m')
      for (const verb of ['abort', 'commit'] as const) {
        const transaction = await begin()
        expectOk(await put(output, transaction, verb))
        const offsets = { group: group.group, member: 'm', cursor: polled.cursor }
        expectOk(await sendJson(target(), 'POST', `/v1/transactions/${transaction}/offsets`, offsets))
        expect(await group.committed()).not.toEqual({ [`${input}/0`]: 3 })
        expectOk(await end(transaction, verb))
      }
      expect(await group.committed()).toEqual({ [`${input}/0`]: 3 })
      expect(await valuesIn(output)).toEqual(['commit'])
    })

    test('while a transaction has uncommitted group offsets, a poll outside the transaction fails and a poll inside it continues after those offsets', async () => {
      const input = uniqueTopicName()
      await createTopic(target(), input, 1)
      await fillPartition(target(), input, 0, 3)
      const group = new GroupTestClient(target, uniqueGroupName())
      const { generation } = await group.join('m', { topics: [input] })
      const transaction = await begin()
      const valuesOf = ({ records }: GroupPollResponse): unknown[] => records.map(({ value }) => value)
      const hold = async ({ cursor }: GroupPollResponse): Promise<void> => {
        const offsets = { group: group.group, member: 'm', generation, cursor }
        expectOk(await sendJson(target(), 'POST', `/v1/transactions/${transaction}/offsets`, offsets))
      }
      await hold(await group.poll('m', 'limit=1'))
      const within = await group.poll('m', `limit=1&transaction=${transaction}`)
      expect(valuesOf(within)).toEqual([1])
      const both = await group.tryPoll('m', `commit=${within.cursor}&transaction=${transaction}`)
      expectProblem(both, 400, 'malformed')
      expectProblem(await group.tryPoll('m'), 503, 'offsets-pending')
      await hold(within)
      expectOk(await end(transaction, 'commit'))
      expectProblem(await group.tryPoll('m', `transaction=${transaction}`), 409, 'transaction-ended')
      expect(valuesOf(await group.poll('m'))).toEqual([2])
    })

    test('if a partition is reassigned while a transaction has uncommitted offsets for it, the transaction is fenced and the new owner rereads the records', async () => {
      const input = uniqueTopicName()
      await createTopic(target(), input, 2)
      for (const partition of [0, 1]) await fillPartition(target(), input, partition, 2)
      const group = new GroupTestClient(target, uniqueGroupName())
      await group.join('a', { topics: [input] })
      const { cursor } = await group.poll('a')
      const transaction = await begin()
      const offsets = { group: group.group, member: 'a', cursor }
      expectOk(await sendJson(target(), 'POST', `/v1/transactions/${transaction}/offsets`, offsets))
      await group.join('b', { topics: [input] })
      await group.tryPoll('a')
      let taken: GroupPollResponse['records'] = []
      while (taken.length === 0) taken = (await group.poll('b', 'wait=5s')).records
      expect(taken.map(({ value }) => value)).toEqual([0, 1])
      expectProblem(await end(transaction, 'commit'), 409, 'fenced')
    })

    test('rejects offsets from an unknown member and leaves the transaction open', async () => {
      const topic = uniqueTopicName()
      await createTopic(target(), topic, 1)
      const group = new GroupTestClient(target, uniqueGroupName())
      await group.join('m', { topics: [topic] })
      const transaction = await begin()
      const offsets = [{ topic, partition: 0, nextOffset: 0 }]
      const path = `/v1/transactions/${transaction}/offsets`
      const refused = await sendJson(target(), 'POST', path, { group: group.group, member: 'other', offsets })
      expectProblem(refused, 409, 'fenced')
      expectOk(await end(transaction, 'commit'))
    })
  })

  test('an operator can list open transactions and abort one without its token', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    const name = `hangs-${names++}`
    const transaction = await begin({ name })
    expectOk(await put(topic, transaction, 1))
    const listed = expectOk(await sendGet(target(), '/v1/transactions?state=open&limit=1000'))
    const found = (listed['transactions'] as { name: string; transaction: string }[]).find((one) => one.name === name)!
    expect(found).toMatchObject({ state: 'open', partitions: [{ topic, partitions: [0] }], groups: [] })
    expect(transaction.startsWith(found.transaction)).toBe(true)
    expectProblem(await end(found.transaction, 'commit'), 404, 'unknown-transaction')
    expectProblem(await put(topic, found.transaction, 2), 404, 'unknown-transaction')
    expectOk(await end(found.transaction, 'abort'))
    const ended = await end(transaction, 'commit')
    expectProblem(ended, 409, 'transaction-ended')
    expect(ended.json['endedBy']).toBe('operator')
  })

  test('rejects invalid transaction settings, ids and acks values without side effects', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    for (const ask of [{ timeoutMs: 10 }, { timeoutMs: 10 ** 9 }, { name: '' }, { name: 'a/b' }, { other: 1 }]) {
      expectProblem(await sendJson(target(), 'POST', '/v1/transactions', ask), 422, 'invalid')
    }
    const transaction = await begin()
    const foreign = transaction.replace(/.$/, (last) => (last === '0' ? '1' : '0'))
    expectProblem(await sendJson(target(), 'POST', '/v1/records', {}), 422, 'invalid')
    for (const given of [
      'x',
      '1-2',
      `0${transaction}`,
      foreign,
      '15-9007199254740991-1-0123456789abcdef',
      '99-1-1-0123456789abcdef',
    ]) {
      expectProblem(await put(topic, given, 1), 404, 'unknown-transaction')
      expectProblem(await end(given, 'commit'), 404, 'unknown-transaction')
    }
    const fresh = uniqueTopicName()
    expectProblem(await put(fresh, foreign, 1), 404, 'unknown-transaction')
    const records = [fresh, '__groups'].map((name) => ({ topic: name, value: 1 }))
    expectProblem(await sendJson(target(), 'POST', '/v1/records', { records }), 403, 'internal-topic')
    expectProblem(await sendGet(target(), `/v1/topics/${fresh}`), 404, 'unknown-topic')
    const path = `/v1/topics/${topic}/records?transaction=${transaction}`
    expectProblem(await sendPost(target(), `${path}&acks=1`, 'a'), 400, 'malformed')
    expectProblem(await sendPost(target(), `${path}&acks=0`, 'a'), 400, 'malformed')
    expectOk(await end(transaction, 'commit'))
    expect(await valuesIn(topic)).toEqual([])
  })
})

forEachTarget(
  (target) => {
    const { begin, end, valuesIn } = createTransactionHelpers(target)

    test('records produced over a WebSocket join a transaction as they do over HTTP', async () => {
      const topic = uniqueTopicName()
      await createTopic(target(), topic, 1)
      const socket = await ValidatingSocketClient.open(target())
      const transaction = await begin()
      const records = [{ value: 1 }]
      socket.send({ op: 'produce', id: 'a', topic, transaction, records, idempotencyKey: 'k' })
      expect(await socket.next('produced')).toMatchObject({ id: 'a', count: 1 })
      socket.send({ op: 'produce', id: 'b', topic, transaction, acks: 'all', records, idempotencyKey: 'k' })
      expect(await socket.next('produced')).toMatchObject({ id: 'b', replayed: true })
      expect(await valuesIn(topic)).toEqual([])
      expectOk(await end(transaction, 'commit'))
      expect(await valuesIn(topic)).toEqual([1])
      socket.send({ op: 'produce', id: 'c', topic, transaction, records })
      expect(await socket.next('error')).toMatchObject({ id: 'c', problem: { code: 'transaction-ended' } })
      socket.send({ op: 'produce', id: 'd', topic, transaction: 'none', records })
      expect(await socket.next('error')).toMatchObject({ id: 'd', problem: { code: 'unknown-transaction' } })
      socket.sendInvalid({ op: 'produce', id: 'e', topic, transaction, acks: '1', records })
      expect(await socket.next('error')).toMatchObject({ id: 'e', problem: { code: 'invalid' } })
      socket.end()
    })
  },
  { needsPort: true },
)
