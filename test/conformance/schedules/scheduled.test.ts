// Tests scheduled records, which are delivered exactly once, never early, and never after cancellation.

import { expect, test } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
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
import { ValidatingSocketClient } from '../socket-client.ts'
import { forEachTarget } from '../target.ts'

interface Scheduled {
  readonly id: string
  readonly deliverAt: number
}

interface Fetched {
  readonly key?: string
  readonly value: unknown
  readonly appendedAt: number
  readonly headers: Readonly<Record<string, string>>
}

const DEADLINE_MS = 15_000

forEachTarget((target) => {
  const scheduledIn = ({ json }: TestResponse): Scheduled[] => json['scheduled'] as Scheduled[]

  /** Waits until the topic has `count` records or the deadline passes, and returns them. */
  async function delivered(topic: string, count: number): Promise<Fetched[]> {
    const records: Fetched[] = []
    let place = 'from=earliest'
    for (const untilMs = Date.now() + DEADLINE_MS; records.length < count && Date.now() < untilMs;) {
      const { json } = await sendGet(target(), `/v1/topics/${topic}/records?wait=1s&${place}`)
      records.push(...(json['records'] as Fetched[]))
      place = `cursor=${json['cursor'] as string}`
    }
    return records
  }

  test('counts and cancels all delayed records of a topic, but not if the id of a single record is empty', async () => {
    const topic = uniqueTopicName()
    const path = `/v1/topics/${topic}/scheduled`
    await createTopic(target(), topic, 1)
    const records = [1, 2, 3].map((value) => ({ value, delayMs: 3_600_000 }))
    await sendJson(target(), 'POST', `/v1/topics/${topic}/records`, { records })
    expect((await sendRequest(target(), 'DELETE', `${path}/`)).status).toBe(404)
    expect((await sendGet(target(), `${path}?limit=1&count=true`)).json['count']).toBe(3)
    expect((await sendRequest(target(), 'DELETE', path)).json).toEqual({ count: 3 })
    expect((await sendGet(target(), `${path}?count=true`)).json).toEqual({ scheduled: [], after: null, count: 0 })
    expectProblem(await sendRequest(target(), 'DELETE', `/v1/topics/${topic}-none/scheduled`), 404, 'unknown-topic')
  })

  test('looking up a scheduled record by id returns the right record after many large concurrent produce requests', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    const client = async (name: number): Promise<void> => {
      for (const count of [700, 40, 1_500]) {
        const valueOf = (i: number): string => `${name}/${count}/${i}`.padEnd(20 + ((i * name) % 90), '.')
        const records = Array.from({ length: count }, (_, i) => ({ value: valueOf(i), delayMs: 3_600_000 + i }))
        const told = scheduledIn(await sendJson(target(), 'POST', `/v1/topics/${topic}/records`, { records }))
        expect(new Set(told.map(({ id }) => id)).size).toBe(count)
        for (const i of [0, 35, 36, count >> 1, count - 1]) {
          const { json } = await sendGet(target(), `/v1/topics/${topic}/scheduled/${told[i].id}`)
          expect(json).toMatchObject({ ...told[i], value: valueOf(i) })
        }
      }
    }
    await Promise.all([1, 2, 3, 4, 5, 6].map(client))
  })

  test('scheduled records that are due at the same time are all delivered, even if they have more distinct tags than one batch allows', async () => {
    const due = Array.from({ length: 200 }, (_, i) => (i % 3 === 0 ? { value: i } : { value: i, tags: [`tag-${i}`] }))
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    const path = `/v1/topics/${topic}/records?delay=0s`
    expect((await sendJson(target(), 'POST', path, { records: due })).status).toBe(202)
    const records = await delivered(topic, due.length)
    expect(records.length).toBe(due.length)
    expect(records).toMatchObject(due)
  })

  test('a scheduled record is delivered unchanged and blocks no other record if its tag starts with a byte order mark', async () => {
    const due = ['\uFEFFtag', '\uFEFF', 'tag'].map((tag) => ({ value: 1, tags: [tag] }))
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    await sendJson(target(), 'POST', `/v1/topics/${topic}/records?delay=0s`, { records: due })
    expect(await delivered(topic, due.length)).toMatchObject(due)
  })

  test('delivers scheduled records once, in due-time order, never early and with all their fields', async () => {
    const topic = uniqueTopicName()
    const path = `/v1/topics/${topic}/records`
    const first = await sendPost(target(), `${path}?delay=400ms&key=k&tags=a&scheduleId=one`, 'plain')
    expect([first.status, first.json['created'], first.text]).toEqual([202, true, first.text])
    const batch = await sendJson(target(), 'POST', path, {
      records: [
        { key: 'k', value: 2, delayMs: 900 },
        { value: 1, deliverAt: Date.now() + 2_000, tags: ['b'], headers: { h: 'v' } },
      ],
    })
    const acceptedAt = Date.now()
    const due = [...scheduledIn(batch), ...scheduledIn(first)].map(({ deliverAt }, i) => ({
      deliverAt,
      expected: [
        { key: 'k', value: 2 },
        { value: 1, tags: ['b'], headers: { h: 'v' } },
        { key: 'k', value: 'plain', tags: ['a'] },
      ][i],
    }))
    due.sort((a, b) => a.deliverAt - b.deliverAt)
    const records = await delivered(topic, 3)
    expect(records).toMatchObject(due.map(({ expected }) => expected))
    for (const [i, { appendedAt, headers }] of records.entries()) {
      const { deliverAt } = due[i]
      expect(appendedAt).toBeGreaterThanOrEqual(deliverAt)
      // On a busy host, an absolute delivery time can pass before the broker receives the request.
      expect(Number(headers['naru-scheduled-at'])).toBeLessThanOrEqual(Math.max(deliverAt, acceptedAt))
    }
    const again = await sendPost(target(), `${path}?delay=1s&scheduleId=one`, 'again')
    expectProblem(again, 409, 'already-delivered')
    expect(again.json).toMatchObject({ partition: 0, offset: records.findIndex(({ value }) => value === 'plain') })
    expect((await delivered(topic, 3)).length).toBe(3)
  })

  test('adds the naru-scheduled-at header exactly once to each delayed NDJSON record', async () => {
    const path = `/v1/topics/${uniqueTopicName()}/records`
    const headers = { 'content-type': 'application/x-ndjson', 'naru-header-h': 'v' }
    const sent = await sendRequest(target(), 'POST', `${path}?delay=0s`, { headers, body: '1\n2\n3\n' })
    expect(sent.status).toBe(202)
    await delivered(path.split('/')[3], 3)
    const { text } = await sendGet(target(), `${path}?from=earliest`)
    expect([text.match(/"naru-scheduled-at"/g)?.length, text.match(/"h":"v"/g)?.length]).toEqual([3, 3])
  })

  test('delayed records with alternating TTLs are delivered in order, and each keeps its TTL', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    const ttlOf = (n: number): number => (n % 2 === 0 ? 3_600_000 : 7_200_000)
    const records = Array.from({ length: 600 }, (_, n) => ({ value: n, ttlMs: ttlOf(n), scheduleId: `r${n}` }))
    const path = `/v1/topics/${topic}`
    expect((await sendJson(target(), 'POST', `${path}/records?delay=0s`, records)).status).toBe(202)
    const fetched = (await delivered(topic, records.length)) as (Fetched & { ttlMs: number })[]
    expect(fetched.map(({ value, ttlMs }) => [value, ttlMs])).toEqual(records.map(({ value, ttlMs }) => [value, ttlMs]))
    const again = await sendPost(target(), `${path}/records?delay=1s&scheduleId=r17`, 'again')
    expect(again.json).toMatchObject({ code: 'already-delivered', offset: 17 })
  })

  test('if one record of a delayed produce request is rejected, none of its records is scheduled and no scheduled record is replaced', async () => {
    const topic = uniqueTopicName()
    const path = `/v1/topics/${topic}`
    await sendPost(target(), `${path}/records?delay=1h&scheduleId=keep`, 'original')
    await sendPost(target(), `${path}/records?delay=0s&scheduleId=done`, 'done')
    await delivered(topic, 1)
    // The request is too large for the coordinator to process in one step.
    const large = (scheduleId: string): object => ({ scheduleId, value: scheduleId.repeat(10_000), delayMs: 3_600_000 })
    const given = [large('keep'), large('fresh'), large('done'), large('last')]
    expectProblem(await sendJson(target(), 'POST', `${path}/records`, { records: given }), 409, 'already-delivered')
    expect((await sendGet(target(), `${path}/scheduled`)).json).toMatchObject({ scheduled: [{ value: 'original' }] })
    const others = given.toSpliced(2, 1)
    expect((await sendJson(target(), 'POST', `${path}/records`, { records: others })).status).toBe(202)
    expect((await sendGet(target(), `${path}/scheduled`)).json['scheduled']).toHaveLength(3)
  })

  test('a list of large scheduled records is split into pages to limit the response size', async () => {
    const topic = uniqueTopicName()
    const path = `/v1/topics/${topic}`
    for (let n = 0; n < 4; n++) {
      const answer = await sendPost(target(), `${path}/records?delay=${n + 1}h`, String(n).repeat(400_000))
      expect(answer.status).toBe(202)
    }
    const { json } = await sendGet(target(), `${path}/scheduled`)
    const next = await sendGet(target(), `${path}/scheduled?after=${json['after'] as string}`)
    const pages = [json, next.json].map((page) =>
      (page['scheduled'] as { value: string }[]).map(({ value }) => value[0]),
    )
    expect([pages, next.json['after']]).toEqual([
      [
        ['0', '1'],
        ['2', '3'],
      ],
      null,
    ])
  })

  test('lists, replaces and cancels pending records by client-supplied or generated id', async () => {
    const topic = uniqueTopicName()
    const path = `/v1/topics/${topic}`
    const far = '@2026-01-01T00:00:00Z'
    const unnamed = await sendPost(target(), `${path}/records?delay=2h`, 'unnamed')
    const [{ id }] = scheduledIn(unnamed)
    for (const value of ['first', 'second']) {
      expect((await sendPost(target(), `${path}/records?delay=1h&scheduleId=named`, value)).status).toBe(202)
    }
    const listed = await sendGet(target(), `${path}/scheduled`)
    expect(listed.json).toMatchObject({
      scheduled: [
        { id: 'named', topic, value: 'second' },
        { id, value: 'unnamed' },
      ],
    })
    const page = await sendGet(target(), `${path}/scheduled?limit=1`)
    expect(page.json['scheduled']).toMatchObject([{ id: 'named' }])
    const next = await sendGet(target(), `${path}/scheduled?limit=1&after=${page.json['after'] as string}`)
    expect(next.json).toMatchObject({ scheduled: [{ id }], after: null })
    expectProblem(await sendGet(target(), `${path}/scheduled?after=x`), 400, 'malformed')
    expect((await sendGet(target(), `${path}/scheduled?until=${far}`)).json).toEqual({ scheduled: [], after: null })
    expect((await sendGet(target(), `${path}/scheduled/${id}`)).json).toMatchObject({ id, value: 'unnamed' })
    for (const one of [id, 'named', id]) {
      expect((await sendRequest(target(), 'DELETE', `${path}/scheduled/${one}`)).json).toEqual({ id: one, topic })
    }
    expect((await sendGet(target(), `${path}/scheduled`)).json).toEqual({ scheduled: [], after: null })
    expectProblem(await sendGet(target(), `${path}/scheduled/named`), 409, 'already-cancelled')
    for (const none of ['other', '~zz', '~!', '~0.1']) {
      expectProblem(await sendGet(target(), `${path}/scheduled/${none}`), 404, 'unknown-scheduled')
    }
    const key = { 'idempotency-key': 'once', 'content-type': 'application/json' }
    const twice = [1, 2].map(() => sendPost(target(), `${path}/records?delay=1h`, '[{"value":1},{"value":2}]', key))
    const [one, two] = (await Promise.all(twice)).map((answer) => scheduledIn(answer).map((of) => of.id))
    expect(one).toEqual(two)
    expect((await sendGet(target(), `${path}/scheduled`)).json['scheduled']).toHaveLength(2)
    const other = uniqueTopicName()
    await createTopic(target(), other, 1)
    expectProblem(
      await sendRequest(target(), 'DELETE', `/v1/topics/${other}/scheduled/${id}`),
      404,
      'unknown-scheduled',
    )
  })

  test('schedules a record for an explicit partition only if that partition exists', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 3)
    const path = (partition: number): string => `/v1/topics/${topic}/partitions/${partition}/records?delay=100ms`
    expectProblem(await sendPost(target(), path(9), 'nowhere'), 404, 'unknown-partition')
    expect((await sendPost(target(), path(2), 'there')).status).toBe(202)
    expect(await delivered(topic, 1)).toMatchObject([{ partition: 2, value: 'there' }])
  })

  test('schedules records once per Idempotency-Key and replays the first response for retries', async () => {
    const topic = uniqueTopicName()
    const path = `/v1/topics/${topic}`
    const key = { 'idempotency-key': 'k', 'content-type': 'application/json' }
    const send = (query: string, body: string): Promise<TestResponse> =>
      sendPost(target(), `${path}/records${query}`, body, key)
    const first = await send('?delay=500ms', '[{"value":1},{"value":2}]')
    expect([first.status, first.json['count']]).toEqual([202, 2])
    const conflicts = [
      ['?delay=500ms', '[{"value":1},{"value":3}]'],
      ['?delay=1h', '[{"value":1},{"value":2}]'],
    ] as const
    for (const [query, body] of conflicts) expectProblem(await send(query, body), 422, 'key-conflict')
    const repeats = async (): Promise<void> => {
      const again = await send('?delay=500ms', '[{"value":1},{"value":2}]')
      expect([again.status, again.headers.get('idempotency-replayed')]).toEqual([202, 'true'])
      expect(scheduledIn(again)).toEqual(scheduledIn(first))
    }
    await repeats()
    expect(await delivered(topic, 2)).toMatchObject([{ value: 1 }, { value: 2 }])
    await repeats()
    expect((await sendGet(target(), `${path}/scheduled`)).json).toEqual({ scheduled: [], after: null })
    expect(await delivered(topic, 2)).toHaveLength(2)
    // A recreated topic does not inherit the idempotency key.
    expect((await sendRequest(target(), 'DELETE', path)).status).toBe(200)
    await createTopic(target(), topic, 1)
    expect((await send('?delay=500ms', '[{"value":3}]')).status).toBe(202)
    expect(await delivered(topic, 1)).toMatchObject([{ value: 3 }])
  })

  test('rejects invalid delays, delivery times and schedule ids and stores nothing', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    const path = `/v1/topics/${topic}/records`
    const now = Date.now()
    for (const query of ['delay=1', 'delay=1s&at=@2030-01-01T00:00:00Z', 'delay=400d', 'at=tomorrow', 'at=@-1h']) {
      expectProblem(await sendPost(target(), `${path}?${query}`, 'x'), 400, 'malformed')
    }
    for (const query of [
      'at=@2020-01-01T00:00:00Z',
      'at=@2020-01-01T00:00:00',
      'delay=1s&scheduleId=a%2fb',
      'delay=1s&acks=1',
    ]) {
      expectProblem(await sendPost(target(), `${path}?${query}`, 'x'), 422, 'invalid')
    }
    const past = await sendPost(target(), `${path}?at=@2020-01-01T00:00:00Z`, 'x')
    expect(past.json['detail']).toContain('2020-01-01T00:00:00.000Z is in the past')
    const undated = await sendPost(target(), `${path}?scheduleId=a`, 'x')
    expect(undated.json['detail']).toContain('or a scheduleId, every record needs a delivery time')
    const records: readonly object[][] = [
      [{ value: 1, delayMs: 1_000 }, { value: 2 }],
      [{ value: 1 }, { value: 2, delayMs: 1_000 }],
      [{ value: 1, delayMs: -1 }],
      [{ value: 1, delayMs: '1s' }],
      [{ value: 1, delayMs: 1, deliverAt: now }],
      [{ value: 1, deliverAt: Math.floor(now / 1_000) }],
      [{ value: 1, deliverAt: now * 1_000 }],
      [{ value: 1, delayMs: 1, scheduleId: '' }],
      [{ value: 1, scheduleId: 'no-time' }],
      [1, 2].map((value) => ({ value, delayMs: 1, scheduleId: 'twice' })),
    ]
    for (const body of records) expectProblem(await sendJson(target(), 'POST', path, body), 422, 'invalid')
    const matched = await sendPost(target(), `/v1/topics/${topic}/partitions/0/records?delay=1s`, 'x', {
      'if-match': '"0"',
    })
    expectProblem(matched, 422, 'invalid')
    const one = { records: [{ topic, value: 1, delayMs: 1_000 }] }
    expectProblem(await sendJson(target(), 'POST', '/v1/records', one), 422, 'unsupported')
    expect((await sendGet(target(), `/v1/topics/${topic}/scheduled`)).json).toEqual({ scheduled: [], after: null })
    expect((await sendGet(target(), path)).json['records']).toEqual([])
  })

  test('a delayed produce auto-creates the topic only if the request is accepted', async () => {
    const topic = uniqueTopicName()
    const path = `/v1/topics/${topic}/records`
    expectProblem(await sendPost(target(), `${path}?at=@2020-01-01T00:00:00Z`, 'x'), 422, 'invalid')
    expectProblem(await sendPost(target(), `${path}?delay=1s`, 'x'.repeat(1_100_000)), 413, 'record-too-large')
    expectProblem(await sendPost(target(), `${path}?delay=1s&split=lines`, 'x\n'.repeat(5_001)), 422, 'limit-reached')
    expectProblem(await sendJson(target(), 'POST', `${path}?delay=1s`, { valu: 1 }), 422, 'invalid')
    for (const body of [{ value: 1, delayMs: 4e10 }, [{ value: 1 }, { value: 2, delayMs: 1 }]]) {
      expectProblem(await sendJson(target(), 'POST', path, body), 422, 'invalid')
    }
    expectProblem(await sendGet(target(), `/v1/topics/${topic}`), 404, 'unknown-topic')
    expect((await sendJson(target(), 'POST', path, { value: 1, delayMs: 1 })).json['created']).toBe(true)
  })

  test('a recurring schedule delivers its record at each interval and can be paused, run, resumed and deleted', async () => {
    const topic = uniqueTopicName()
    const path = `/v1/schedules/${topic}`
    const record = '{"key":"k","value":{"n":1.50},"tags":["t"]}'
    const body = `{"every":"1s","topic":"${topic}","record":${record}}`
    const put = (): Promise<TestResponse> =>
      sendRequest(target(), 'PUT', path, { body, headers: { 'content-type': 'application/json' } })
    const made = await put()
    expect([made.status, made.text]).toEqual([201, made.text])
    expect(made.text).toContain(`"record":${record}`)
    expect((await put()).status).toBe(200)
    const [first, second] = await delivered(topic, 2)
    expect([first.headers['naru-schedule'], second.headers['naru-schedule']]).toEqual([topic, topic])
    const [firstDue, secondDue] = [first, second].map(({ headers }) => Number(headers['naru-due-at']))
    expect([firstDue % 1_000, secondDue % 1_000]).toEqual([0, 0])
    expect(secondDue).toBeGreaterThan(firstDue)
    expect(second.appendedAt).toBeGreaterThanOrEqual(secondDue)
    expect((await sendRequest(target(), 'POST', `${path}/pause`)).json).toMatchObject({
      state: 'paused',
      nextTimes: [],
    })
    expect((await put()).json).toMatchObject({ state: 'paused', nextTimes: [] })
    const { json } = await sendGet(target(), `/v1/topics/${topic}/records`)
    const count = (json['records'] as unknown[]).length
    expect((await sendRequest(target(), 'POST', `${path}/run`)).status).toBe(200)
    expect(await delivered(topic, count + 1)).toMatchObject(Array(count + 1).fill({ key: 'k', value: { n: 1.5 } }))
    expect((await sendRequest(target(), 'POST', `${path}/resume`)).json['nextTimes']).toHaveLength(5)
    const listed = (await sendGet(target(), '/v1/schedules')).json['schedules'] as { name: string }[]
    expect(listed.map(({ name }) => name)).toContain(topic)
    await sendRequest(target(), 'DELETE', `/v1/topics/${topic}`)
    expect((await sendGet(target(), path)).json).toMatchObject({ state: 'no-topic' })
    await sendRequest(target(), 'PUT', `/v1/topics/${topic}`)
    expect((await sendGet(target(), path)).json).toMatchObject({ state: 'active' })
    await sendJson(target(), 'PATCH', `/v1/topics/${topic}`, { config: { recordBytesMax: 1 } })
    expect((await sendGet(target(), path)).json).toMatchObject({ state: 'refused' })
    const notice = `1 recurring schedule is dropped, because topic ${topic} rejects the record`
    await pollUntilTrue(Date.now() + 30_000, async () => (await sendGet(target(), '/v1/health')).text.includes(notice))
    expect((await sendRequest(target(), 'DELETE', path)).json).toEqual({ name: topic })
    expectProblem(await sendGet(target(), path), 404, 'unknown-schedule')
  })

  test('accepts a cron step with a start value, such as 0/15', async () => {
    const topic = uniqueTopicName()
    const schedule = { cron: '0/15 * * * *', topic, record: { value: 1 } }
    const { json } = await sendJson(target(), 'PUT', `/v1/schedules/${topic}`, schedule)
    const times = (json['nextTimes'] as number[]).map((time) => time / 900_000)
    expect(times).toEqual([0, 1, 2, 3, 4].map((n) => Math.floor(times[0]) + n))
  })

  test('rejects a recurring schedule with an invalid rule or record and creates no topic', async () => {
    const topic = uniqueTopicName()
    const good = { cron: '0 9 * * *', topic, record: { value: 1 } }
    const bad: readonly object[] = [
      { cron: '0 25 * * *' },
      { cron: '0 0 31 2 *' },
      { cron: '0 9:30 * * *' },
      { cron: '0 12 * * ? *' },
      { cron: undefined },
      { every: '1m' },
      { cron: undefined, every: '10ms' },
      { timeZone: 'Mars/Base' },
      { record: { valu: 1 } },
      { record: [{ value: 1 }, { value: 2 }] },
      { record: { value: 1, delayMs: 5 } },
      { from: 20, until: 10 },
      { from: 1_803_859_200 },
      { until: 1_803_859_200 },
      { missed: 'some' },
    ]
    for (const change of bad) {
      const answer = await sendJson(target(), 'PUT', `/v1/schedules/${topic}`, { ...good, ...change })
      expect([answer.status, answer.text]).toEqual([422, answer.text])
    }
    const large = { ...good, record: { value: 'x'.repeat(20_000) } }
    const refused = await sendJson(target(), 'PUT', `/v1/schedules/${topic}`, large)
    expectProblem(refused, 413, 'record-too-large')
    expect(refused.json['detail']).toContain('limit of 16384 bytes for a schedule')
    expectProblem(await sendGet(target(), `/v1/schedules/${topic}`), 404, 'unknown-schedule')
    expectProblem(await sendGet(target(), `/v1/topics/${topic}`), 404, 'unknown-topic')
  })
})

forEachTarget(
  (target) => {
    test('a rejected WebSocket produce creates no topic, whether it is immediate or delayed', async () => {
      const topic = uniqueTopicName()
      const socket = await ValidatingSocketClient.open(target())
      socket.sendInvalid({ op: 'produce', id: 'a', topic, records: [{ valu: 1 }] })
      expect(await socket.next('error')).toMatchObject({ id: 'a', problem: { code: 'invalid' } })
      socket.send({ op: 'produce', id: 'past', topic, records: [{ value: 1, deliverAt: Date.now() - 3_600_000 }] })
      expect(await socket.next('error')).toMatchObject({ id: 'past', problem: { code: 'invalid' } })
      expectProblem(await sendGet(target(), `/v1/topics/${topic}`), 404, 'unknown-topic')
      socket.send({ op: 'produce', id: 'b', topic, records: [{ value: 1, delayMs: 1 }] })
      expect(await socket.next('produced')).toMatchObject({ id: 'b', created: true })
      socket.end()
    })
  },
  { needsPort: true },
)
