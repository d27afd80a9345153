// Tests retrying records that a group member failed to process. Each failure copies the record once to the group's
// retry topic, and the last one copies it to the dead-letter topic.

import { expect, test } from 'bun:test'
import {
  type TestResponse,
  sendRequest,
  createTopic,
  expectProblem,
  uniqueTopicName,
  sendGet,
  sendPost,
  sendJson,
} from '../client.ts'
import { forEachTarget } from '../target.ts'

interface ConsumedRecord {
  topic: string
  partition: number
  offset: number
  key?: string
  value: unknown
  headers?: Record<string, string>
}

forEachTarget((target) => {
  test('copies a record to the retry topic even if its size or header count is at the limit', async () => {
    const topic = uniqueTopicName()
    const group = `g-${topic}`
    const member = `/v1/groups/${group}/members/m`
    await createTopic(target(), topic, 1)
    const many = Object.fromEntries(Array.from({ length: 64 }, (_, n) => [`h${n}`, 'v']))
    const large = { h: 'v', long: 'x'.repeat(8_170) }
    const value = 'x'.repeat(1_048_574)
    const records = [{ value: 1, headers: many }, { value: 2, headers: large }, { value }]
    for (const record of records) {
      expect((await sendJson(target(), 'POST', `/v1/topics/${topic}/records`, record)).status).toBe(200)
    }
    await sendJson(target(), 'PUT', member, { topics: [topic, `${group}.retry`] })
    await sendRequest(target(), 'POST', `${member}/poll?wait=10s`)
    const places = records.map((_, offset) => ({ topic, partition: 0, offset }))
    expect((await sendJson(target(), 'POST', `${member}/retry`, { records: places, reason: 'no' })).status).toBe(200)
    const copies = (await sendGet(target(), `/v1/topics/${group}.retry/records?maxBytes=8MiB`)).json[
      'records'
    ] as ConsumedRecord[]
    const told = { 'naru-retry-attempts': '1', 'naru-retry-reason': 'no' }
    for (const record of records) {
      const copy = copies.find((one) => one.value === record.value)
      expect(copy?.headers).toMatchObject({ ...record.headers, ...told })
    }
  })

  test('if a delayed retry of a record is requested repeatedly, one copy is written to the retry topic, and only after the delay', async () => {
    const topic = uniqueTopicName()
    const group = `g-${topic}`
    const retry = `${group}.retry`
    const member = `/v1/groups/${group}/members/m`
    await createTopic(target(), topic, 1)
    await sendJson(target(), 'POST', `/v1/topics/${topic}/records`, { key: 'k', value: 1, headers: { h: 'v' } })
    await sendJson(target(), 'PUT', member, { topics: [topic, retry] })
    await sendRequest(target(), 'POST', `${member}/poll?wait=10s`)
    const ask = { records: [{ topic, partition: 0, offset: 0 }], delayMs: 10_000, reason: 'busy' }
    const askedAt = Date.now()
    for (let n = 0; n < 3; n++) {
      const given = await sendJson(target(), 'POST', `${member}/retry`, ask)
      expect([given.status, given.json]).toEqual([200, { records: [{ topic: retry, attempts: 1 }] }])
    }
    expect((await sendGet(target(), `/v1/topics/${retry}/scheduled`)).json['scheduled']).toHaveLength(1)
    const came = await sendGet(target(), `/v1/topics/${retry}/records?wait=30s`)
    expect(came.json['records']).toMatchObject([
      { key: 'k', value: 1, headers: { h: 'v', 'naru-retry-attempts': '1', 'naru-retry-reason': 'busy' } },
    ])
    const [{ appendedAt }] = came.json['records'] as { appendedAt: number }[]
    expect(appendedAt).toBeGreaterThanOrEqual(askedAt + ask.delayMs)
    expect((await sendJson(target(), 'POST', `${member}/retry`, ask)).status).toBe(200)
    expect((await sendGet(target(), `/v1/topics/${retry}/scheduled`)).json['scheduled']).toEqual([])
    expect((await sendGet(target(), `/v1/topics/${retry}/records`)).json['records']).toHaveLength(1)
  })

  test('a record that is retried twice has only the headers of the latest retry, and the retry delay does not count against its TTL', async () => {
    const topic = uniqueTopicName()
    const group = `g-${topic}`
    const retry = `${group}.retry`
    const member = `/v1/groups/${group}/members/m`
    await createTopic(target(), topic, 1)
    await createTopic(target(), retry, 1)
    await sendJson(target(), 'POST', `/v1/topics/${topic}/records`, { value: 1, ttlMs: 600_000 })
    await sendJson(target(), 'PUT', member, { topics: [topic, retry] })
    await sendRequest(target(), 'POST', `${member}/poll?wait=10s`)
    const retryAt = async (source: string, offset: number, more: object): Promise<void> => {
      const body = { records: [{ topic: source, partition: 0, offset }], ...more }
      expect((await sendJson(target(), 'POST', `${member}/retry`, body)).status).toBe(200)
    }
    const copyAt = (offset: number): Promise<TestResponse> =>
      sendGet(target(), `/v1/topics/${retry}/partitions/0/records?from=${offset}&wait=20s`)
    await retryAt(topic, 0, { delayMs: 1, reason: 'first failure' })
    await copyAt(0)
    await retryAt(retry, 0, { delayMs: 1, reason: 'second failure' })
    const { text } = await copyAt(1)
    expect(text.match(/"naru-(scheduled-at|retry-reason)"/g)).toEqual(['"naru-retry-reason"', '"naru-scheduled-at"'])

    await retryAt(retry, 1, { delayMs: 3_600_000 })
    const [{ id }] = (await sendGet(target(), `/v1/topics/${retry}/scheduled`)).json['scheduled'] as { id: string }[]
    const waiting = await sendGet(target(), `/v1/topics/${retry}/scheduled/${id}`)
    expect(waiting.json['ttlMs']).toBeWithin(500_000, 600_001)
  })

  test('repeated retry requests with different delays copy a record only once, and clients cannot cancel or replace the delayed copy', async () => {
    const topic = uniqueTopicName()
    const group = `g-${topic}`
    const retry = `${group}.retry`
    const member = `/v1/groups/${group}/members/m`
    await createTopic(target(), topic, 1)
    await sendJson(target(), 'POST', `/v1/topics/${topic}/records`, [{ value: 0 }, { value: 1 }])
    await sendJson(target(), 'PUT', member, { topics: [topic, retry] })
    await sendRequest(target(), 'POST', `${member}/poll?wait=10s`)
    const give = async (offset: number, more: object): Promise<unknown> =>
      (await sendJson(target(), 'POST', `${member}/retry`, { records: [{ topic, partition: 0, offset }], ...more }))
        .json
    const first = { records: [{ topic: retry, attempts: 1 }] }
    const waiting = async (): Promise<{ id: string }[]> =>
      (await sendGet(target(), `/v1/topics/${retry}/scheduled`)).json['scheduled'] as { id: string }[]
    for (const more of [{}, { delayMs: 3_600_000 }, { attemptsMax: 1 }]) expect(await give(0, more)).toEqual(first)
    expect(await waiting()).toEqual([])
    for (const more of [{ delayMs: 3_600_000 }, {}, { attemptsMax: 1 }]) expect(await give(1, more)).toEqual(first)
    expect((await sendGet(target(), `/v1/topics/${retry}/records`)).json['records']).toMatchObject([{ value: 0 }])
    const [{ id }, ...others] = await waiting()
    expect(others).toEqual([])
    expect((await sendGet(target(), `/v1/topics/${retry}/scheduled/${id}`)).json).toMatchObject({ id, value: 1 })
    expectProblem(await sendRequest(target(), 'DELETE', `/v1/topics/${retry}/scheduled/${id}`), 422, 'invalid')
    expectProblem(
      await sendPost(target(), `/v1/topics/${retry}/records?delay=1s&scheduleId=${id}`, 'x'),
      422,
      'invalid',
    )
    expect(await waiting()).toMatchObject([{ id, value: 1 }])
  })

  test('if the retry topic rejects a record, the error has outcome "unknown" if earlier records of the request were copied, and "none" otherwise', async () => {
    const topic = uniqueTopicName()
    const group = `g-${topic}`
    const retry = `${group}.retry`
    const member = `/v1/groups/${group}/members/m`
    await createTopic(target(), topic, 1)
    await sendJson(target(), 'PUT', `/v1/topics/${retry}`, { config: { cleanup: 'compact' } })
    await sendJson(target(), 'POST', `/v1/topics/${topic}/records`, [{ key: 'k', value: 0 }, { value: 1 }])
    await sendJson(target(), 'PUT', member, { topics: [topic, retry] })
    await sendRequest(target(), 'POST', `${member}/poll?wait=10s`)
    const places = [0, 1].map((offset) => ({ topic, partition: 0, offset }))
    const both = await sendJson(target(), 'POST', `${member}/retry`, { records: places })
    expect([both.status, both.json['code'], both.json['outcome']]).toEqual([422, 'key-required', 'unknown'])
    expect((await sendGet(target(), `/v1/topics/${retry}/records`)).json['records']).toMatchObject([{ value: 0 }])
    const one = await sendJson(target(), 'POST', `${member}/retry`, { records: places.slice(1) })
    expect([one.status, one.json['code'], one.json['outcome']]).toEqual([422, 'key-required', 'none'])
  })

  test('a group can send the same record to its retry topic again after an offset reset or after the group is deleted', async () => {
    const topic = uniqueTopicName()
    const group = `g-${topic}`
    const retry = `${group}.retry`
    const member = `/v1/groups/${group}/members/m`
    await createTopic(target(), topic, 1)
    await sendJson(target(), 'POST', `/v1/topics/${topic}/records`, { value: 1 })
    const fail = async (): Promise<void> => {
      await sendJson(target(), 'PUT', member, { topics: [topic, retry] })
      await sendRequest(target(), 'POST', `${member}/poll?wait=10s`)
      for (let n = 0; n < 2; n++) {
        const records = [{ topic, partition: 0, offset: 0 }]
        expect((await sendJson(target(), 'POST', `${member}/retry`, { records })).status).toBe(200)
      }
      expect((await sendRequest(target(), 'DELETE', member)).status).toBe(200)
    }
    await fail()
    const reset = await sendJson(target(), 'POST', `/v1/groups/${group}/offsets/reset`, { to: 'earliest', topic })
    expect([reset.status, reset.text]).toEqual([200, reset.text])
    await fail()
    expect((await sendGet(target(), `/v1/topics/${retry}/records`)).json['records']).toHaveLength(2)
    expect((await sendRequest(target(), 'DELETE', `/v1/groups/${group}`)).status).toBe(200)
    await fail()
    expect((await sendGet(target(), `/v1/topics/${retry}/records`)).json['records']).toHaveLength(3)
  })

  test('redelivers a failed record through the retry topic and dead-letters it after attemptsMax failures', async () => {
    const topic = uniqueTopicName()
    const group = `g-${topic}`
    const retry = `${group}.retry`
    const member = `/v1/groups/${group}/members/m`
    await createTopic(target(), topic, 1)
    const json = { 'content-type': 'application/json' }
    const body = '[{"key":"k","value":1.50,"headers":{"h":"v"}},{"value":2}]'
    expect((await sendPost(target(), `/v1/topics/${topic}/records`, body, json)).status).toBe(200)
    const give = (records: object[], more: object = {}): Promise<TestResponse> =>
      sendJson(target(), 'POST', `${member}/retry`, { records, ...more })
    const first = { topic, partition: 0, offset: 0 }

    expectProblem(await give([first]), 404, 'unknown-group')
    await sendJson(target(), 'PUT', member, { topics: [topic] })
    expectProblem(await give([first]), 422, 'invalid')
    await sendJson(target(), 'PUT', member, { topics: [topic, retry] })
    await sendRequest(target(), 'POST', `${member}/poll?wait=10s`)
    expectProblem(await give([{ ...first, partition: 7 }]), 409, 'not-held')
    expectProblem(await give([{ ...first, topic: 'none' }]), 404, 'unknown-topic')
    expectProblem(await give([{ ...first, offset: 2 }]), 416, 'beyond-end')
    expectProblem(await give([first], { delayMs: -1 }), 422, 'invalid')
    expectProblem(await give([first], { delayMs: 30 * 86_400_000 + 1 }), 422, 'invalid')

    // Two concurrent requests and a later one create a single copy.
    const given = [give([first], { attemptsMax: 2, reason: 'no' }), give([first], { attemptsMax: 2, reason: 'no' })]
    for (const answer of [...(await Promise.all(given)), await give([first], { attemptsMax: 2, reason: 'no' })]) {
      expect([answer.status, answer.json]).toEqual([200, { records: [{ topic: retry, attempts: 1 }] }])
    }
    const copies = (await sendGet(target(), `/v1/topics/${retry}/records`)).json['records'] as ConsumedRecord[]
    expect(copies).toHaveLength(1)
    expect(copies[0]).toMatchObject({ key: 'k', value: 1.5, headers: { h: 'v', 'naru-retry-attempts': '1' } })

    // The group consumes the copy and fails again.
    const read: ConsumedRecord[] = []
    while (!read.some((one) => one.topic === retry)) {
      const polled = await sendRequest(target(), 'POST', `${member}/poll?wait=10s`)
      read.push(...(polled.json['records'] as ConsumedRecord[]))
    }
    const { partition, offset } = read.find((one) => one.topic === retry)!
    const last = await give([{ topic: retry, partition, offset }], { attemptsMax: 2 })
    expect(last.json).toEqual({ records: [{ topic: `${group}.dead`, attempts: 2 }] })
    const dead = (await sendGet(target(), `/v1/topics/${group}.dead/records`)).json['records'] as ConsumedRecord[]
    expect(dead.map(({ headers }) => headers)).toEqual([
      {
        h: 'v',
        'naru-retry-topic': topic,
        'naru-retry-partition': '0',
        'naru-retry-offset': '0',
        'naru-retry-reason': 'no',
        'naru-copy-trail': expect.any(String),
        'naru-retry-attempts': '2',
      },
    ])
  })
})
