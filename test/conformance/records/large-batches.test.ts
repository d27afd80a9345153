// Tests batches that decompress to several megabytes, which the broker decompresses off the event loop. Every read path
// must return the same records in order.

import { expect, test } from 'bun:test'
import { limits } from '../../../src/core/foundation/base/index.ts'
import { BatchBuilder, RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import {
  sendRequest,
  createTopic,
  expectProblem,
  uniqueTopicName,
  ACCEPT_NDJSON,
  sendPost,
  fetchRecords,
  sendJson,
} from '../client.ts'
import { forEachTarget, type ConformanceTarget } from '../target.ts'

const BATCH_TYPE = { 'content-type': 'application/vnd.naru.batch' }
const RECORDS = 2_000
const FILLING = 'compresses well, '.repeat(120)
/** One record in this many has the tag `x`. */
const TAGGED_EVERY = 500

const valueOf = (partition: number, record: number): string =>
  `${partition} ${record} ${crypto.randomUUID()} ${FILLING}`

function batchOf(values: readonly string[], compression: 'zstd' | 'gzip'): Uint8Array {
  const builder = new BatchBuilder(bunCodec, limits.BATCH_INFLATED_BYTES_MAX)
  const record = new RecordFieldSpans()
  for (const [i, value] of values.entries()) {
    record.value = new TextEncoder().encode(value)
    record.valueEnd = record.value.length
    record.tags = i % TAGGED_EVERY === 0 ? ['x'] : []
    expect(builder.add(record, Date.now())).toBe(true)
  }
  return builder.finish({ compression, attributes: 0 }).slice()
}

/** Fetches all values of a partition, following the cursor until it is caught up. */
async function allValues(target: ConformanceTarget, path: string, query: string): Promise<string[]> {
  const values: string[] = []
  for (let at = 'from=0'; ;) {
    const answer = await sendRequest(target, 'GET', `${path}?${at}&${query}`)
    expect(answer.status).toBe(200)
    const { records, cursor, caughtUp } = answer.json as unknown as {
      records: { value: string }[]
      cursor: string
      caughtUp: boolean
    }
    values.push(...records.map(({ value }) => value))
    if (caughtUp) return values
    at = `cursor=${cursor}`
  }
}

forEachTarget((target) => {
  test('records of large compressed batches are returned in order by full, paged, filtered, single-record and streaming fetches', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 2)
    const sent: string[][] = []
    for (const partition of [0, 1]) {
      const values = Array.from({ length: RECORDS }, (_, record) => valueOf(partition, record))
      sent.push(values)
      const path = `/v1/topics/${topic}/partitions/${partition}/batches`
      const compression = partition === 0 ? 'zstd' : 'gzip'
      for (const half of [values.slice(0, RECORDS / 2), values.slice(RECORDS / 2)]) {
        expect((await sendPost(target(), path, batchOf(half, compression), BATCH_TYPE)).status).toBe(200)
      }
      const records = `/v1/topics/${topic}/partitions/${partition}/records`
      for (const query of ['limit=10000&maxBytes=8MiB', 'limit=10000&maxBytes=700KiB', 'limit=333']) {
        expect(await allValues(target(), records, query)).toEqual(values)
      }
      const tagged = values.filter((_, record) => record % TAGGED_EVERY === 0)
      expect(await allValues(target(), records, 'tags=x&maxBytes=8MiB')).toEqual(tagged)
      const last = RECORDS - 1
      expect(
        (await target()
          .fetch(`${records}/${last}`)
          .then((answer) => answer.text())) === values[last],
      ).toBe(true)
      const lines = await sendRequest(target(), 'GET', `${records}?from=${last - 1}`, { headers: ACCEPT_NDJSON })
      expect(
        lines.text
          .trim()
          .split('\n')
          .map((line) => JSON.parse(line) as string),
      ).toEqual(values.slice(-2))
    }
    const both = await fetchRecords(target(), `/v1/topics/${topic}/records?limit=10000&maxBytes=8MiB`)
    for (const partition of [0, 1]) {
      const values = both.filter((record) => record['partition'] === partition).map(({ value }) => value)
      expect(values.length).toBeGreaterThan(0)
      expect(values).toEqual(sent[partition].slice(0, values.length))
    }
    const stream = await target().fetch(`/v1/topics/${topic}/records/stream?from=earliest`)
    const reader = stream.body!.getReader()
    const decoder = new TextDecoder()
    const pushed: string[][] = [[], []]
    for (let text = ''; pushed[0].length + pushed[1].length < 2 * RECORDS;) {
      text += decoder.decode((await reader.read()).value, { stream: true })
      const events = text.split('\n\n')
      text = events.pop()!
      for (const event of events) {
        const data = /^event: records\n(?:id: .*\n)?data: (.*)$/m.exec(event)?.[1]
        if (data === undefined) continue
        for (const { partition, value } of (JSON.parse(data) as { records: { partition: number; value: string }[] })
          .records)
          pushed[partition].push(value)
      }
    }
    await reader.cancel()
    expect(pushed).toEqual(sent)
  })

  test('rejects a large batch that fails to decompress or lacks keys for a compacted topic', async () => {
    const topic = uniqueTopicName()
    const config = { cleanup: 'compact' }
    await sendJson(target(), 'PUT', `/v1/topics/${topic}`, { partitions: 1, config })
    const batch = batchOf(
      Array.from({ length: RECORDS / 2 }, (_, record) => valueOf(0, record)),
      'zstd',
    )
    const path = `/v1/topics/${topic}/partitions/0/batches`
    expectProblem(await sendPost(target(), path, batch, BATCH_TYPE), 422, 'key-required')
    const cut = batch.slice()
    cut.fill(0, cut.length - 100)
    new DataView(cut.buffer).setUint32(24, bunCodec.crc32(cut.subarray(28)), true)
    expectProblem(await sendPost(target(), path, cut, BATCH_TYPE), 422, 'bad-batch')
    expect(await fetchRecords(target(), `/v1/topics/${topic}/records`)).toEqual([])
  })
})
