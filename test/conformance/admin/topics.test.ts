// Tests creating, listing, altering, expanding, trimming and deleting topics.

import { expect, test } from 'bun:test'
import {
  sendRequest,
  createTopic,
  expectProblem,
  uniqueTopicName,
  sendGet,
  sendPost,
  fetchRecords,
  sendJson,
} from '../client.ts'
import { forEachTarget } from '../target.ts'

forEachTarget((target) => {
  test('creating a topic returns 201, and repeating the request returns 200 if the settings match or 409 with the differences', async () => {
    const path = `/v1/topics/${uniqueTopicName()}`
    const given = { partitions: 2, config: { retentionMs: 60_000 } }
    expect((await sendJson(target(), 'PUT', path, given)).status).toBe(201)
    expect((await sendJson(target(), 'PUT', path, given)).status).toBe(200)
    expect((await sendRequest(target(), 'PUT', path)).status).toBe(200)
    const differing = await sendJson(target(), 'PUT', path, { ...given, partitions: 3 })
    expectProblem(differing, 409, 'topic-exists')
    expect(differing.json['differences']).toEqual([{ pointer: '/partitions', given: 3, existing: 2 }])
  })

  test('describing a topic returns its partitions and each effective setting with its source', async () => {
    const topic = uniqueTopicName()
    await sendJson(target(), 'PUT', `/v1/topics/${topic}`, { partitions: 2, config: { retentionMs: 60_000 } })
    const { json, status } = await sendGet(target(), `/v1/topics/${topic}`)
    expect(status).toBe(200)
    expect(json).toMatchObject({ topic, partitions: [{ partition: 0, state: 'active' }, { partition: 1 }] })
    expect(json['config']).toMatchObject({
      retentionMs: { value: 60_000, source: 'topic' },
      flush: { value: 'group', source: 'default' },
    })
  })

  test('rejects an invalid topic definition with a JSON pointer to the field and creates no topic', async () => {
    const path = `/v1/topics/${uniqueTopicName()}`
    const faults: [unknown, string][] = [
      [{ partitions: '3' }, '/partitions'],
      [{ partitions: 0 }, '/partitions'],
      [{ partitons: 3 }, '/partitons'],
      [{ config: { retentionMs: 'a week' } }, '/config/retentionMs'],
      [{ config: { segmentBytes: 1 } }, '/config/segmentBytes'],
      [{ config: { retention: 1 } }, '/config/retention'],
      [{ config: [] }, '/config'],
    ]
    for (const [body, pointer] of faults) {
      const answer = await sendJson(target(), 'PUT', path, body)
      expectProblem(answer, 422, 'invalid')
      expect((answer.json['errors'] as { pointer: string }[]).map((error) => error.pointer)).toEqual([pointer])
    }
    expectProblem(await sendGet(target(), path), 404, 'unknown-topic')
  })

  test('lists topics in name order with pagination and a prefix filter', async () => {
    const prefix = `page-${uniqueTopicName()}-`
    const names = ['a', 'b', 'c', 'd', 'e'].map((letter) => prefix + letter)
    for (const name of names) await createTopic(target(), name, 1)
    const seen: string[] = []
    let after = ''
    for (let pages = 0; pages < 5; pages++) {
      const page = await sendGet(
        target(),
        `/v1/topics?prefix=${prefix}&limit=2${after === '' ? '' : `&after=${after}`}`,
      )
      const topics = page.json['topics'] as { topic: string }[]
      expect(topics.length).toBeLessThanOrEqual(2)
      seen.push(...topics.map(({ topic }) => topic))
      if (page.json['after'] === null) break
      after = page.json['after'] as string
    }
    expect(seen).toEqual(names)
    expectProblem(await sendGet(target(), '/v1/topics?limit=0'), 400, 'malformed')
    expectProblem(await sendGet(target(), '/v1/topics?prefx=a'), 400, 'unknown-parameter')
  })

  test('PATCH changes topic settings and resets null settings to their defaults', async () => {
    const path = `/v1/topics/${uniqueTopicName()}`
    await sendJson(target(), 'PUT', path, { config: { retentionMs: 60_000 } })
    const altered = await sendJson(target(), 'PATCH', path, { config: { retentionMs: null, segmentMs: 5_000 } })
    expect(altered.status).toBe(200)
    expect(altered.json['config']).toMatchObject({ retentionMs: { source: 'default' }, segmentMs: { value: 5_000 } })
    expectProblem(await sendJson(target(), 'PATCH', path, { config: { nope: 1 } }), 422, 'invalid')
    expectProblem(await sendRequest(target(), 'PATCH', path), 400, 'malformed')
  })

  test('adding partitions preserves records, and reducing the partition count is rejected', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    await sendPost(target(), `/v1/topics/${topic}/records`, 'kept')
    const grown = await sendJson(target(), 'POST', `/v1/topics/${topic}/partitions`, { count: 4 })
    expect(grown.json['partitions']).toHaveLength(4)
    expect((await fetchRecords(target(), `/v1/topics/${topic}/records`)).map(({ value }) => value)).toEqual(['kept'])
    expectProblem(await sendJson(target(), 'POST', `/v1/topics/${topic}/partitions`, { count: 2 }), 422, 'invalid')
  })

  test('trimming advances the log start offset, and a fetch below it returns 410', async () => {
    const topic = uniqueTopicName()
    for (const value of ['a', 'b', 'c']) await sendPost(target(), `/v1/topics/${topic}/records`, value)
    const trimmed = await sendJson(target(), 'POST', `/v1/topics/${topic}/trim`, { partition: 0, beforeOffset: 2 })
    expect(trimmed.json).toEqual({ topic, partition: 0, logStartOffset: 2 })
    const below = await sendGet(target(), `/v1/topics/${topic}/partitions/0/records?from=0`)
    expectProblem(below, 410, 'below-log-start')
    expect(below.json['logStartOffset']).toBe(2)
    const clamped = await fetchRecords(target(), `/v1/topics/${topic}/partitions/0/records?from=0&clamp=true`)
    expect(clamped.map(({ offset }) => offset)).toEqual([2])
    expectProblem(
      await sendJson(target(), 'POST', `/v1/topics/${topic}/trim`, { partition: 0, beforeOffset: 9 }),
      416,
      'beyond-end',
    )
  })

  test('a deleted topic is not auto-created by a late produce, but can be recreated with PUT', async () => {
    const topic = uniqueTopicName()
    await sendPost(target(), `/v1/topics/${topic}/records`, 'x')
    expect((await sendRequest(target(), 'DELETE', `/v1/topics/${topic}`)).status).toBe(200)
    expectProblem(await sendRequest(target(), 'DELETE', `/v1/topics/${topic}`), 404, 'unknown-topic')
    const late = await sendPost(target(), `/v1/topics/${topic}/records`, 'y')
    expectProblem(late, 404, 'unknown-topic')
    expect(late.json['recentlyDeleted']).toBe(true)
    expect((await sendRequest(target(), 'PUT', `/v1/topics/${topic}`)).status).toBe(201)
    expect(await fetchRecords(target(), `/v1/topics/${topic}/records`)).toEqual([])
  })

  test("returns a partition's offsets in the GET body and in the HEAD headers", async () => {
    const topic = uniqueTopicName()
    await sendPost(target(), `/v1/topics/${topic}/records`, 'x')
    const path = `/v1/topics/${topic}/partitions/0`
    expect((await sendGet(target(), path)).json).toMatchObject({
      topic,
      partition: 0,
      logStartOffset: 0,
      highWatermark: 1,
      logEndOffset: 1,
      damaged: false,
    })
    const head = await sendRequest(target(), 'HEAD', path)
    expect([head.status, head.text, head.headers.get('etag')]).toEqual([200, '', '"1"'])
    expect(head.headers.get('naru-high-watermark')).toBe('1')
    expectProblem(await sendGet(target(), `/v1/topics/${topic}/partitions/1`), 404, 'unknown-partition')
    expectProblem(await sendGet(target(), `/v1/topics/${topic}/partitions/one`), 422, 'invalid')
  })
})
