// Tests fetching: start positions, limits, long polling, response formats and cursors.

import { expect, test } from 'bun:test'
import {
  sendRequest,
  createTopic,
  expectProblem,
  uniqueTopicName,
  sendGet,
  ACCEPT_NDJSON,
  NDJSON_CONTENT_TYPE,
  sendPost,
  fetchRecords,
  sendJson,
} from '../client.ts'
import { forEachTarget } from '../target.ts'

forEachTarget((target) => {
  const records = (topic: string): string => `/v1/topics/${topic}/records`
  const values = async (path: string): Promise<unknown[]> =>
    (await fetchRecords(target(), path)).map(({ value }) => value)

  async function topicOf(count: number): Promise<string> {
    const topic = uniqueTopicName()
    await sendPost(
      target(),
      records(topic),
      Array.from({ length: count }, (_, i) => `${i}\n`).join(''),
      NDJSON_CONTENT_TYPE,
    )
    return topic
  }

  test('fetches from the earliest, the latest, the last N records or a partition offset', async () => {
    const topic = await topicOf(5)
    const path = records(topic)
    expect(await values(path)).toEqual([0, 1, 2, 3, 4])
    expect(await values(`${path}?from=earliest&limit=2`)).toEqual([0, 1])
    expect(await values(`${path}?from=latest`)).toEqual([])
    expect(await values(`${path}?from=-2`)).toEqual([3, 4])
    expect(await values(`${path}?from=-99`)).toEqual([0, 1, 2, 3, 4])
    expect(await values(`/v1/topics/${topic}/partitions/0/records?from=3`)).toEqual([3, 4])
    expectProblem(await sendGet(target(), `${path}?from=3`), 422, 'invalid')
  })

  test('fetches from a timestamp in each supported format and rejects invalid ones', async () => {
    const topic = await topicOf(1)
    const appendedAt = (await sendGet(target(), records(topic))).json['records'] as { appendedAt: number }[]
    const ms = appendedAt[0].appendedAt
    const later = new Date(ms + 60_000).toISOString()
    const offset = new Date(ms - 60_000 + 9 * 3_600_000).toISOString().replace('Z', '+09:00')
    for (const time of [String(ms), '-1h', new Date(ms).toISOString(), offset, encodeURIComponent(offset)]) {
      expect([time, await values(`${records(topic)}?from=@${time}`)]).toEqual([time, [0]])
    }
    expect(await values(`${records(topic)}?from=@${later}`)).toEqual([])
    expect(await values(`${records(topic)}?until=@${new Date(ms - 1).toISOString()}`)).toEqual([])
    for (const time of [Math.floor(ms / 1_000), '2026-01-31T09:00:00', '2026-02-31T09:00:00Z'.replace('31', '99')]) {
      expectProblem(await sendGet(target(), `${records(topic)}?from=@${time}`), 422, 'invalid')
    }
    expectProblem(await sendGet(target(), `${records(topic)}?from=@yesterday`), 400, 'malformed')
  })

  test('a fetch stops at the until cursor and reports caughtUp', async () => {
    const topic = await topicOf(3)
    const before = await sendGet(target(), `${records(topic)}?from=latest`)
    await sendPost(target(), records(topic), '3\n4\n', NDJSON_CONTENT_TYPE)
    const bounded = await sendGet(target(), `${records(topic)}?until=${String(before.json['cursor'])}&wait=5s`)
    expect((bounded.json['records'] as unknown[]).length).toBe(3)
    expect(bounded.json['caughtUp']).toBe(true)
  })

  test('a fetch with a future until time still returns new records immediately', async () => {
    const topic = await topicOf(1)
    const hourAhead = new Date(Date.now() + 3_600_000).toISOString()
    const waiting = sendGet(target(), `${records(topic)}?from=latest&until=@${hourAhead}&wait=10s`)
    await sendPost(target(), records(topic), '"came later"\n', NDJSON_CONTENT_TYPE)
    const { json } = await waiting
    expect((json['records'] as { value: unknown }[]).map(({ value }) => value)).toEqual(['came later'])

    const followed = await target().fetch(`${records(topic)}?from=earliest&until=@${hourAhead}&follow=true`, {
      headers: { accept: 'application/x-ndjson' },
    })
    const lines = followed.body!.getReader()
    const decoder = new TextDecoder()
    let text = ''
    while (!text.includes('later')) text += decoder.decode((await lines.read()).value!, { stream: true })
    await sendPost(target(), records(topic), '"last"\n', NDJSON_CONTENT_TYPE)
    while (!text.includes('last')) text += decoder.decode((await lines.read()).value!, { stream: true })
    await lines.cancel()
  })

  test('paging with cursors returns every record exactly once', async () => {
    const topic = await topicOf(25)
    const seen: unknown[] = []
    let cursor = ''
    for (let pages = 0; pages < 10; pages++) {
      const { json } = await sendGet(target(), `${records(topic)}?limit=7${cursor === '' ? '' : `&cursor=${cursor}`}`)
      const page = json['records'] as { value: unknown }[]
      seen.push(...page.map(({ value }) => value))
      cursor = json['cursor'] as string
      expect(cursor).toMatch(/^[A-Za-z0-9._-]+$/)
      expect(json['caughtUp']).toBe(seen.length === 25)
      if (page.length === 0) break
    }
    expect(seen).toEqual(Array.from({ length: 25 }, (_, i) => i))
  })

  test('a single-topic fetch accepts a plain partition.offset cursor, and reads partitions missing from the cursor from the beginning', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 2)
    for (const partition of [0, 1]) {
      await sendPost(target(), `/v1/topics/${topic}/partitions/${partition}/records`, '1\n2\n', NDJSON_CONTENT_TYPE)
    }
    const read = await fetchRecords(target(), `${records(topic)}?cursor=0.1`)
    expect(read.map(({ partition, offset }) => `${partition}.${offset}`).toSorted()).toEqual(['0.1', '1.0', '1.1'])
    const both = `/v1/records?topics=${topic},${await topicOf(1)}&cursor=0.1`
    expectProblem(await sendGet(target(), both), 400, 'malformed')
  })

  test('rejects a malformed or oversized cursor and a cursor from another topic', async () => {
    const topic = await topicOf(3)
    const { json } = await sendGet(target(), records(topic))
    const good = json['cursor'] as string
    const id = good.split('_')[0]
    for (const cursor of [
      id,
      '',
      '0',
      '0.',
      '0.1.2.3',
      'x.1',
      '0.-1',
      '0.1_0.2',
      `0.1_${id}_0.1`,
      `${good}_`,
      '0.1'.padEnd(9_000, '0'),
    ]) {
      expectProblem(await sendGet(target(), `${records(topic)}?cursor=${cursor}`), 400, 'malformed')
    }
    const other = await sendGet(target(), records(await topicOf(1)))
    expectProblem(
      await sendGet(target(), `${records(topic)}?cursor=${String(other.json['cursor'])}`),
      410,
      'topic-recreated',
    )
    await sendRequest(target(), 'DELETE', `/v1/topics/${topic}`)
    await sendRequest(target(), 'PUT', `/v1/topics/${topic}`)
    expectProblem(await sendGet(target(), `${records(topic)}?cursor=${good}`), 410, 'topic-recreated')
    await sendPost(target(), records(topic), 'new')
    const clamped = await fetchRecords(target(), `${records(topic)}?cursor=${good}&clamp=true`)
    expect(clamped).toMatchObject([{ offset: 0, value: 'new' }])
  })

  test('a fetch at an out-of-range offset fails and reports the valid range, or starts at the nearest valid offset if clamp=true', async () => {
    const topic = await topicOf(3)
    const path = `/v1/topics/${topic}/partitions/0/records`
    const beyond = await sendGet(target(), `${path}?from=4`)
    expectProblem(beyond, 416, 'beyond-end')
    expect(beyond.json).toMatchObject({ offset: 4, highWatermark: 3 })
    expect(await values(`${path}?from=4&clamp=true`)).toEqual([])
    expect(await values(`${path}?from=3`)).toEqual([])
    await sendJson(target(), 'POST', `/v1/topics/${topic}/trim`, { partition: 0, beforeOffset: 1 })
    expectProblem(await sendGet(target(), `${path}?from=0`), 410, 'below-log-start')
    expectProblem(await sendGet(target(), `${records(topic)}?cursor=0.0`), 410, 'below-log-start')
    expectProblem(await sendGet(target(), `${path}/0`), 410, 'below-log-start')
    expectProblem(await sendGet(target(), `${path}/3`), 416, 'beyond-end')
    expectProblem(await sendGet(target(), `${path}/-1`), 422, 'invalid')
  })

  test('a long poll returns as soon as a record arrives, or times out with a usable cursor', async () => {
    const topic = await topicOf(1)
    const empty = await sendGet(target(), `${records(topic)}?from=latest&wait=50ms`)
    expect([empty.status, empty.json['records'], empty.json['caughtUp']]).toEqual([200, [], true])
    const waiting = sendGet(target(), `${records(topic)}?cursor=${String(empty.json['cursor'])}&wait=20s`)
    await sendPost(target(), records(topic), 'woken')
    expect((await waiting).json['records']).toMatchObject([{ offset: 1, value: 'woken' }])
  })

  test('a long poll waits until minBytes are available', async () => {
    const topic = await topicOf(1)
    const waiting = sendGet(target(), `${records(topic)}?minBytes=4KiB&wait=20s`)
    await sendPost(target(), records(topic), 'x'.repeat(100))
    await sendPost(target(), records(topic), 'y'.repeat(8_000))
    expect((await waiting).json['records']).toHaveLength(3)
  })

  test('maxBytes limits the response size, but at least one record is returned', async () => {
    const topic = uniqueTopicName()
    for (let i = 0; i < 3; i++) await sendPost(target(), records(topic), 'x'.repeat(5_000))
    expect(await values(`${records(topic)}?maxBytes=1KiB`)).toHaveLength(1)
    expect(await values(`${records(topic)}?maxBytes=12KiB`)).toHaveLength(2)
  })

  test('a fetch with a tag filter returns only matching records and advances its offset even if no record matches', async () => {
    const topic = uniqueTopicName()
    const tagged = ['a', 'b', undefined, 'a,b', 'c'].map((tags, i) => ({
      value: i,
      ...(tags === undefined ? null : { tags: tags.split(',') }),
    }))
    await sendJson(target(), 'POST', records(topic), tagged)
    expect(await values(`${records(topic)}?tags=a`)).toEqual([0, 3])
    expect(await values(`${records(topic)}?tags=b,c`)).toEqual([1, 3, 4])
    const none = await sendGet(target(), `${records(topic)}?tags=zzz`)
    expect(none.json).toMatchObject({ records: [], caughtUp: true, partitions: [{ nextOffset: 5 }] })
  })

  test('fetches several topics with one cursor and labels each record with its topic', async () => {
    const topics = [await topicOf(2), await topicOf(1)]
    const { json } = await sendGet(target(), `/v1/records?topics=${topics.join(',')}`)
    const read = json['records'] as { topic: string }[]
    expect(read.map(({ topic }) => topic).toSorted()).toEqual([topics[0], topics[0], topics[1]].toSorted())
    await sendPost(target(), records(topics[1]), 'more')
    const next = await sendGet(target(), `/v1/records?topics=${topics.join(',')}&cursor=${String(json['cursor'])}`)
    expect(next.json['records']).toMatchObject([{ topic: topics[1], offset: 1, value: 'more' }])
    expectProblem(await sendGet(target(), '/v1/records'), 400, 'malformed')
    expectProblem(await sendGet(target(), `/v1/records?topics=${topics[0]},nope`), 404, 'unknown-topic')
  })

  test('returns values or full records as NDJSON, with the position in response headers', async () => {
    const topic = await topicOf(2)
    const lines = await sendGet(target(), records(topic), ACCEPT_NDJSON)
    expect([lines.text, lines.headers.get('content-type')]).toEqual(['0\n1\n', 'application/x-ndjson'])
    expect(lines.headers.get('naru-next-offset')).toBe('2')
    expect(lines.headers.get('naru-caught-up')).toBe('true')
    const cursor = lines.headers.get('naru-cursor')!
    await sendPost(target(), records(topic), 'not "json"')
    const more = await sendGet(target(), `${records(topic)}?format=record&cursor=${cursor}`, ACCEPT_NDJSON)
    expect(JSON.parse(more.text)).toMatchObject({ partition: 0, offset: 2, value: 'not "json"' })
    expectProblem(await sendGet(target(), records(topic), { accept: 'text/csv' }), 406, 'not-acceptable')
    expectProblem(await sendGet(target(), `${records(topic)}?format=record`), 400, 'malformed')
  })

  test('fetched binary batches can be produced to another topic unchanged', async () => {
    const [from, to] = [await topicOf(3), uniqueTopicName()]
    await createTopic(target(), to, 1)
    const out = await target().fetch(`/v1/topics/${from}/partitions/0/batches`)
    const bytes = new Uint8Array(await out.arrayBuffer())
    expect([out.headers.get('content-type'), out.headers.get('naru-next-offset')]).toEqual([
      'application/vnd.naru.batch',
      '3',
    ])
    const type = { 'content-type': 'application/vnd.naru.batch' }
    const twice = await sendPost(target(), `/v1/topics/${to}/partitions/0/batches`, Buffer.concat([bytes, bytes]), type)
    expect(twice.json).toMatchObject({ count: 6, partitions: [{ baseOffset: 0, lastOffset: 5 }] })
    expect(await values(records(to))).toEqual([0, 1, 2, 0, 1, 2])
    const again = await target().fetch(`/v1/topics/${to}/partitions/0/batches?from=3`)
    const stored = new Uint8Array(await again.arrayBuffer())
    expect(stored.subarray(24 + 8)).toEqual(bytes.subarray(24 + 8))
  })
})
