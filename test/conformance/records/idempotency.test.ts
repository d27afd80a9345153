// Tests the Idempotency-Key header: a retry returns the first result, completes an interrupted attempt, and is rejected
// if its body differs.

import { expect, test } from 'bun:test'
import {
  createTopic,
  expectProblem,
  uniqueTopicName,
  JSON_CONTENT_TYPE,
  NDJSON_CONTENT_TYPE,
  createChunkedBody,
  sendPost,
  fetchRecords,
  sendJson,
} from '../client.ts'
import { forEachTarget } from '../target.ts'

forEachTarget((target) => {
  const records = (topic: string): string => `/v1/topics/${topic}/records`

  test('replays the first result for a retry with the same Idempotency-Key and rejects a different body', async () => {
    const topic = uniqueTopicName()
    const key = { 'idempotency-key': 'report-1' }
    const first = await sendPost(target(), records(topic), 'a', key)
    expect(first.headers.get('idempotency-replayed')).toBeNull()
    const repeat = await sendPost(target(), records(topic), 'a', key)
    expect(repeat.headers.get('idempotency-replayed')).toBe('true')
    expect(repeat.json['partitions']).toEqual(first.json['partitions'])
    const other = await sendPost(target(), records(topic), 'b', key)
    expectProblem(other, 422, 'key-conflict')
    expect(other.json['first']).toEqual({ partitions: first.json['partitions'] })
    expectProblem(await sendPost(target(), `${records(topic)}?key=k`, 'a', key), 422, 'key-conflict')
    expect(await fetchRecords(target(), records(topic))).toHaveLength(1)
  })

  test('concurrent requests with the same Idempotency-Key store the records once and share the result', async () => {
    const topic = uniqueTopicName()
    const send = (): ReturnType<typeof sendPost> =>
      sendPost(target(), records(topic), '[{"value":1},{"value":2}]', { ...JSON_CONTENT_TYPE, 'idempotency-key': 'k' })
    const answers = await Promise.all([send(), send(), send(), send()])
    expect(answers.map(({ status }) => status)).toEqual([200, 200, 200, 200])
    expect(answers.filter(({ headers }) => headers.get('idempotency-replayed') === 'true')).toHaveLength(3)
    expect(new Set(answers.map(({ json }) => JSON.stringify(json['partitions']))).size).toBe(1)
    expect(await fetchRecords(target(), records(topic))).toHaveLength(2)
  })

  test('retrying an interrupted upload with the same Idempotency-Key stores the remaining records and duplicates none', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 3)
    const lines = Array.from({ length: 300 }, (_, i) => `{"id":${i % 50},"seq":${i}}\n`)
    const path = `${records(topic)}?keyPointer=/id`
    const headers = { ...NDJSON_CONTENT_TYPE, 'idempotency-key': 'upload' }
    const broken = await sendPost(
      target(),
      path,
      createChunkedBody([lines.slice(0, 120).join(''), '{"id": oops\n']),
      headers,
    )
    expectProblem(broken, 400, 'malformed', 'partial')
    expect(broken.json).toMatchObject({ accepted: 120, firstUnacceptedLine: 121 })
    const whole = await sendPost(target(), path, createChunkedBody([lines.join('')]), headers)
    expect([whole.status, whole.json['count']]).toEqual([200, 300])
    expect(whole.headers.get('idempotency-replayed')).toBeNull()
    const again = await sendPost(target(), path, lines.join(''), headers)
    expect([again.json['count'], again.headers.get('idempotency-replayed')]).toEqual([300, 'true'])
    const read = await fetchRecords(target(), records(topic))
    const seqs = read.map(({ value }) => (value as { seq: number }).seq)
    expect(seqs.toSorted((a, b) => a - b)).toEqual(Array.from({ length: 300 }, (_, i) => i))
  })

  test('a retry returns the original partitions even if partitions were added in between', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 2)
    const body = JSON.stringify(Array.from({ length: 40 }, (_, i) => ({ key: `k${i}`, value: i })))
    const headers = { ...JSON_CONTENT_TYPE, 'idempotency-key': 'grow' }
    const first = await sendPost(target(), records(topic), body, headers)
    await sendJson(target(), 'POST', `/v1/topics/${topic}/partitions`, { count: 7 })
    const repeat = await sendPost(target(), records(topic), body, headers)
    expect([repeat.status, repeat.json['partitions']]).toEqual([200, first.json['partitions']])
    expect(await fetchRecords(target(), records(topic))).toHaveLength(40)
  })

  test('rejects an Idempotency-Key that is too long or used with acks=0 or binary batches', async () => {
    const topic = uniqueTopicName()
    const key = { 'idempotency-key': 'k' }
    expectProblem(await sendPost(target(), `${records(topic)}?acks=0`, 'x', key), 400, 'malformed')
    expectProblem(
      await sendPost(target(), records(topic), 'x', { 'idempotency-key': 'k'.repeat(256) }),
      400,
      'malformed',
    )
    const batches = `/v1/topics/${topic}/partitions/0/batches`
    expectProblem(
      await sendPost(target(), batches, 'x', { ...key, 'content-type': 'application/vnd.naru.batch' }),
      400,
      'malformed',
    )
  })
})
