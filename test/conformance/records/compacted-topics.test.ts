// Tests compacted topics through the API: their settings, and that every record needs a key in every produce format.

import { expect, test } from 'bun:test'
import {
  createTopic,
  expectProblem,
  uniqueTopicName,
  sendGet,
  NDJSON_CONTENT_TYPE,
  sendPost,
  fetchRecords,
  sendJson,
} from '../client.ts'
import { forEachTarget } from '../target.ts'

const BATCH_TYPE = { 'content-type': 'application/vnd.naru.batch' }

forEachTarget((target) => {
  test('enabling compaction on an existing topic requires keys for new records and keeps old ones', async () => {
    const topic = `/v1/topics/${uniqueTopicName()}`
    const configure = (cleanup: string | null): ReturnType<typeof sendJson> =>
      sendJson(target(), 'PATCH', topic, { config: { cleanup } })
    expect((await sendPost(target(), `${topic}/records`, 'before')).status).toBe(200)
    for (const cleanup of ['compact', 'both']) {
      expect((await configure(cleanup)).status).toBe(200)
      expectProblem(await sendPost(target(), `${topic}/records`, 'after'), 422, 'key-required')
      expect((await fetchRecords(target(), `${topic}/records`)).map(({ value }) => value)).toEqual(['before'])
    }
    for (const cleanup of ['delete', null]) expect((await configure(cleanup)).status).toBe(200)
    expect((await sendPost(target(), `${topic}/records`, 'again')).status).toBe(200)
  })

  test('a compacted topic rejects the entire request if a record has no key, in every produce format', async () => {
    for (const cleanup of ['compact', 'both']) {
      const topic = uniqueTopicName()
      const records = `/v1/topics/${topic}/records`
      const config = { cleanup, deleteRetentionMs: 5_000 }
      const made = await sendJson(target(), 'PUT', `/v1/topics/${topic}`, { partitions: 1, config })
      expect(made.status).toBe(201)
      expect((await sendGet(target(), `/v1/topics/${topic}`)).json).toMatchObject({
        config: { cleanup: { value: cleanup }, deleteRetentionMs: { value: 5_000 } },
      })

      expectProblem(await sendPost(target(), records, 'raw'), 422, 'key-required')
      const some = { records: [{ key: 'a', value: 1 }, { value: 2 }] }
      const refused = await sendJson(target(), 'POST', records, some)
      expectProblem(refused, 422, 'key-required')
      expect(refused.json).toMatchObject({ topic, record: 1, outcome: 'none' })
      expect(await fetchRecords(target(), records)).toEqual([])

      expect((await sendPost(target(), `${records}?key=a`, 'of a key')).status).toBe(200)
      expect((await sendJson(target(), 'POST', records, { key: 'a', tombstone: true })).status).toBe(200)
      const lines = '{"id":"a"}\n{"id":"b"}\n'
      expect((await sendPost(target(), `${records}?keyPointer=/id`, lines, NDJSON_CONTENT_TYPE)).status).toBe(200)
      expectProblem(await sendPost(target(), records, lines, NDJSON_CONTENT_TYPE), 422, 'key-required')
      expect((await fetchRecords(target(), records)).map(({ key }) => key)).toEqual(['a', 'a', 'a', 'b'])

      const stored = `/v1/topics/${topic}/partitions/0/batches`
      const keyed = await (await target().fetch(stored)).bytes()
      expect((await sendPost(target(), stored, keyed, BATCH_TYPE)).status).toBe(200)
      const other = uniqueTopicName()
      await createTopic(target(), other, 1)
      await sendJson(target(), 'POST', `/v1/topics/${other}/records`, some)
      const keyless = await (await target().fetch(`/v1/topics/${other}/partitions/0/batches`)).bytes()
      const answer = await sendPost(target(), stored, keyless, BATCH_TYPE)
      expectProblem(answer, 422, 'key-required')
      expect(answer.json).toMatchObject({ record: 1 })
      expect((await fetchRecords(target(), records)).length).toBe(8)
    }
  })
})
