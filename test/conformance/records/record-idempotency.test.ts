// Tests the `idempotencyKey` field of a record.

import { expect, test } from 'bun:test'
import {
  createTopic,
  expectProblem,
  fetchRecords,
  JSON_CONTENT_TYPE,
  NDJSON_CONTENT_TYPE,
  sendPost,
  uniqueTopicName,
} from '../client.ts'
import { forEachTarget } from '../target.ts'

const rows = (count: number) => Array.from({ length: count }, (_, n) => ({ value: n, idempotencyKey: `주문-${n}` }))

forEachTarget((target) => {
  const post = (path: string, body: unknown, headers = {}) =>
    sendPost(target(), path, JSON.stringify(body), { ...JSON_CONTENT_TYPE, ...headers })

  async function newRecordsPath(partitions: number): Promise<string> {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, partitions)
    return `/v1/topics/${topic}/records`
  }

  test.each([1, 3])(
    'returns the first positions for repeats with other content in %d partitions',
    async (partitions) => {
      const path = await newRecordsPath(partitions)
      const first = await post(path, rows(20))
      const second = await post(
        path,
        rows(21).map((row) => ({ ...row, key: 'other' })),
      )
      expect(first.json).toMatchObject({ count: 20, duplicates: 0 })
      expect(second.json).toMatchObject({ count: 21, duplicates: 20 })
      expect(second.json['records']).toMatchObject([
        ...first.json['records'].map((one) => ({ ...one, duplicate: true })),
        { record: 20, duplicate: false },
      ])
      expect(await fetchRecords(target(), path)).toHaveLength(21)
    },
  )

  test('keeps the order of records with and without keys, also under an Idempotency-Key', async () => {
    const path = await newRecordsPath(3)
    const [a, b] = rows(2)
    const body = [...[{ value: 'x' }, a, { value: 'y' }, a, b].map((row) => ({ ...row, key: 'k' })), { ...b, key: 'l' }]
    expect((await post(path, body, { 'idempotency-key': 'r' })).json).toMatchObject({ count: 6, duplicates: 2 })
    expect((await post(path, body, { 'idempotency-key': 'r' })).headers.get('idempotency-replayed')).toBe('true')
    expect((await fetchRecords(target(), path)).map(({ value }) => value)).toEqual(['x', 0, 'y', 1])
  })

  test.each([1, 3])('keeps the fields of new records between repeats in %d partitions', async (partitions) => {
    const path = await newRecordsPath(partitions)
    const fieldsOf = (n: number) => ({ key: 'k', tags: [`t${n}`], headers: { n: `${n}` }, timestamp: 1_000 - n })
    const all = rows(4).map((row, n) => ({ ...row, ...fieldsOf(n) }))
    await post(path, [all[0], all[2]])
    expect((await post(path, all)).json['records']).toMatchObject([0, 2, 1, 3].map((offset) => ({ offset })))
    expect(await fetchRecords(target(), path)).toMatchObject([0, 2, 1, 3].map(fieldsOf))
  })

  test('deduplicates a streamed upload', async () => {
    const path = await newRecordsPath(3)
    await post(path, rows(10))
    const lines = rows(1_100).map((row) => `${JSON.stringify(row)}\n`)
    const { text } = await sendPost(target(), `${path}?format=record`, lines.join(''), {
      ...NDJSON_CONTENT_TYPE,
      accept: 'application/x-ndjson',
    })
    expect(JSON.parse(text.trim().split('\n').at(-1)!)).toMatchObject({ done: true, count: 1_100, duplicates: 10 })
  })

  test('rejects a key that is invalid or could not take effect', async () => {
    const path = await newRecordsPath(1)
    const [row] = rows(1)
    for (const idempotencyKey of ['', 7, 'x'.repeat(256), '\ud800'])
      expectProblem(await post(path, { ...row, idempotencyKey }), 422, 'invalid')
    expectProblem(await post(path, { ...row, delayMs: 1 }), 422, 'invalid')
    expectProblem(await post(path, rows(5_001)), 422, 'invalid')
    expectProblem(
      await post(path.replace('/records', '/partitions/0/records'), row, { 'if-match': '"0"' }),
      422,
      'invalid',
    )
    expectProblem(await post('/v1/records', { records: [{ ...row, topic: path.split('/')[3] }] }), 422, 'invalid')
    expect(await fetchRecords(target(), path)).toEqual([])
  })
})
