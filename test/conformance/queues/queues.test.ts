// Tests queues: each record is leased to one receiver at a time until it is acknowledged.

import { expect, test } from 'bun:test'
import { limits } from '../../../src/core/foundation/base/index.ts'
import {
  type TestResponse,
  sendRequest,
  createTopic,
  expectProblem,
  uniqueTopicName,
  sendGet,
  ACCEPT_NDJSON,
  sendPost,
  sendJson,
} from '../client.ts'
import { forEachTarget } from '../target.ts'

interface LeasedRecord {
  partition: number
  offset: number
  value: unknown
  receipt: string
  attempt: number
}

interface DeadLetterRecord {
  value: unknown
  headers: Record<string, string>
}

forEachTarget((target) => {
  class QueueCaller {
    readonly topic = uniqueTopicName()
    readonly path = `/v1/topics/${this.topic}/queues/q`

    async put(settings: object = {}, partitions = 1): Promise<this> {
      await createTopic(target(), this.topic, partitions)
      const made = await sendJson(target(), 'PUT', this.path, settings)
      expect([made.status, made.json['code']]).toEqual([201, undefined])
      return this
    }

    async produce(records: string): Promise<void> {
      const type = { 'content-type': 'application/json' }
      expect((await sendPost(target(), `/v1/topics/${this.topic}/records`, records, type)).status).toBe(200)
    }

    async receive(query = 'limit=100'): Promise<LeasedRecord[]> {
      const answer = await sendRequest(target(), 'POST', `${this.path}/receive?${query}`)
      expect([answer.status, answer.json['code']]).toEqual([200, undefined])
      return answer.json['records'] as LeasedRecord[]
    }

    say(what: string, receipts: readonly string[], more: object = {}): Promise<TestResponse> {
      return sendJson(target(), 'POST', `${this.path}/${what}`, { receipts, ...more })
    }

    async counts(): Promise<object> {
      const { backlog, ready, leased, waiting, dead } = (await sendGet(target(), this.path)).json
      return { backlog, ready, leased, waiting, dead }
    }
  }

  test('describes the receivers of a queue and counts its jobs in each state', async () => {
    const queue = await new QueueCaller().put({ leaseMs: 600_000 })
    await queue.produce('{"records":[{"value":0},{"value":1},{"value":2},{"value":3},{"value":4},{"value":5}]}')
    await sendPost(target(), `/v1/topics/${queue.topic}/records?delay=1h`, 'later')
    const [failed, dead] = await queue.receive('limit=2')
    await queue.say('nack', [failed.receipt], { delayMs: 600_000 })
    await queue.say('nack', [dead.receipt], { dead: true })
    await sendPost(target(), `${queue.path}/receive`, '', { 'naru-receiver': '<b>mailer</b> 1' })
    await sendPost(target(), `${queue.path}/receive`, '', { 'user-agent': 'curl/8.5.0 (linux)' })
    const { jobs, receivers } = (await sendGet(target(), queue.path)).json
    expect(jobs).toEqual({ waiting: 2, delayed: 1, inFlight: 2, retrying: 1, dead: 1 })
    const active = { transport: 'http', inFlight: 1, lastActiveAt: expect.any(String) }
    expect(receivers).toContainEqual({ name: '<b>mailer</b> 1', ...active })
    expect(receivers).toContainEqual({ name: 'curl/8.5.0', ...active })
    expect((await sendGet(target(), `${queue.path}/jobs?state=in-flight&limit=1`)).json).toMatchObject({
      jobs: [{ value: 2, state: 'in-flight', attempts: 1, receiver: '<b>mailer</b> 1', until: expect.any(Number) }],
      after: '0.3',
    })
    const refused = await sendPost(target(), `${queue.path}/receive`, '', { 'naru-receiver': 'x'.repeat(129) })
    expect([refused.status, refused.json['code']]).toEqual([400, 'malformed'])
  })

  test('searches dead jobs, groups them by reason, and redrives or discards the jobs of one reason', async () => {
    const queue = await new QueueCaller().put({ leaseMs: 600_000, deadLetter: null })
    await queue.produce('{"records":[{"value":"Ann"},{"value":"Bob"},{"value":"Cy","key":"anna"},{"value":"Di"}]}')
    const reasons = ['a "timeout"', 'a "timeout"', 'bounced', undefined]
    for (const [i, { receipt }] of (await queue.receive()).entries())
      await queue.say('nack', [receipt], { dead: true, reason: reasons[i] })
    const values = async (query: string): Promise<unknown[]> =>
      ((await sendGet(target(), `${queue.path}/jobs?${query}`)).json['jobs'] as LeasedRecord[]).map(
        ({ value }) => value,
      )
    expect(await values('state=dead&q=aNN')).toEqual(['Ann', 'Cy'])
    expect(await values('state=dead&q=TIMEOUT&after=0.1')).toEqual(['Bob'])
    expect(await values('state=dead&reason=')).toEqual(['Di'])
    expect((await sendGet(target(), `${queue.path}/dead/reasons?limit=2`)).json).toEqual({
      reasons: [
        { reason: 'a "timeout"', count: 2 },
        { reason: 'bounced', count: 1 },
      ],
      otherCount: 1,
    })
    const settle = async (action: string, body: object): Promise<unknown> =>
      (await sendJson(target(), 'POST', `${queue.path}/${action}`, body)).json
    expect(await settle('discard', {})).toMatchObject({ code: 'invalid' })
    expect(await settle('discard', { reason: 'other' })).toEqual({ count: 0 })
    expect(await settle('discard', { reason: 'bounced', records: [{ partition: 0, offset: 0 }] })).toEqual({ count: 0 })
    expect(await settle('discard', { reason: '' })).toEqual({ count: 1 })
    expect(await settle('redrive', { reason: 'a "timeout"' })).toEqual({ count: 2 })
    expect([await values('state=waiting'), await values('state=dead')]).toEqual([['Ann', 'Bob'], ['Cy']])
    expect((await sendGet(target(), `${queue.path}/jobs?after=x`)).json['code']).toBe('malformed')
  })

  test('creates a queue paused, and pauses it until a time in the future', async () => {
    const queue = await new QueueCaller().put({ paused: true })
    await queue.produce('{"value":0}')
    expect(await queue.receive()).toEqual([])
    const pause = async (until: string): Promise<object> =>
      (await sendRequest(target(), 'POST', `${queue.path}/pause?until=${until}`)).json
    expect(await pause('2020-01-01T00:00:00Z')).toMatchObject({ code: 'invalid' })
    expect(await pause('tomorrow')).toMatchObject({ code: 'malformed', detail: expect.not.stringContaining('-24h') })
    expect(await pause('2999-01-01T00:00:00Z')).toMatchObject({ paused: true, pausedUntil: '2999-01-01T00:00:00.000Z' })
    await sendRequest(target(), 'POST', `${queue.path}/resume`)
    const declared = await sendJson(target(), 'PUT', queue.path, { paused: true })
    expect(declared.json).toMatchObject({ paused: false, pausedUntil: null })
  })

  test('a queue delivers each record unchanged and leases it to a single receiver until it is acknowledged', async () => {
    const queue = await new QueueCaller().put()
    await queue.produce('[{"key":"k","value":12.50,"tags":["t"],"headers":{"h":"v"}},{"value":9007199254740993}]')
    const answer = await sendRequest(target(), 'POST', `${queue.path}/receive`)
    expect(answer.text).toContain('"key":"k","value":12.50,"headers":{"h":"v"},"tags":["t"],"receipt":"0.0.')
    const [first] = answer.json['records'] as LeasedRecord[]
    expect(answer.json).toMatchObject({ ready: 1, waiting: 0 })
    const [second] = await queue.receive()
    expect([second.offset, second.attempt]).toEqual([1, 1])
    expect((await sendRequest(target(), 'POST', `${queue.path}/receive`)).json).toEqual({
      records: [],
      ready: 0,
      waiting: 0,
    })
    expect(await queue.counts()).toEqual({ backlog: 0, ready: 0, leased: 2, waiting: 0, dead: 0 })
    expect((await queue.say('ack', [first.receipt])).json).toEqual({ count: 1 })
    expect((await sendRequest(target(), 'DELETE', `${queue.path}/leases/${second.receipt}`)).json).toEqual({ count: 1 })
    expect(await queue.counts()).toEqual({ backlog: 0, ready: 0, leased: 0, waiting: 0, dead: 0 })
  })

  test('a dead letter that dies again carries only the headers of its latest death', async () => {
    const queue = await new QueueCaller().put()
    await queue.produce('{"value":"a","headers":{"naru-dead-reason":"earlier","naru-dead-queue":"other"}}')
    await queue.say('nack', [(await queue.receive())[0].receipt], { dead: true })
    const letters = (): Promise<TestResponse> => sendGet(target(), `/v1/topics/${queue.topic}.q.dead/records?wait=10s`)
    while ((await letters()).status === 404) await Bun.sleep(10)
    const [{ headers }] = (await letters()).json['records'] as DeadLetterRecord[]
    expect([headers['naru-dead-queue'], headers['naru-dead-reason']]).toEqual(['q', undefined])
  })

  test('delivers consecutive records of a key together, and blocks the key until none of them is leased', async () => {
    const queue = await new QueueCaller().put({ order: 'key', backoffMs: [0] })
    for (const [value, key] of [...'aabaaa'].entries()) await queue.produce(JSON.stringify({ key, value }))
    const first = await queue.receive('limit=10&perKey=3')
    expect(first.map(({ value }) => value)).toEqual([0, 1, 2, 3])
    await queue.say('ack', [first[0].receipt])
    expect((await queue.say('visibility', [first[1].receipt], { leaseMs: 0 })).json).toEqual({ count: 1 })
    expect(await queue.receive('limit=10&perKey=3')).toEqual([])
    await queue.say('release', [first[3].receipt])
    expect((await queue.receive('limit=10&perKey=3')).map(({ value }) => value)).toEqual([1, 3, 4])
    expectProblem(await queue.say('visibility', [first[1].receipt], { leaseMs: 0 }), 409, 'lease-lost')
  })

  test('a purge drops the records of one queue, which then delivers only new records', async () => {
    const queue = await new QueueCaller().put({}, 2)
    const other = `/v1/topics/${queue.topic}/queues/other`
    await sendJson(target(), 'PUT', other, {})
    for (let i = 0; i < 2; i++) await queue.produce('[{"value":1},{"value":2},{"value":3}]')
    const [dead, leased] = await queue.receive('limit=2')
    await queue.say('nack', [dead.receipt], { dead: true })
    const purged = await sendRequest(target(), 'POST', `${queue.path}/purge`)
    expect(purged.json).toMatchObject({ backlog: 0, leased: 0, dead: 0, lost: 0, completed: 0 })
    expect((await queue.say('ack', [leased.receipt])).status).toBe(200)
    await queue.produce('{"value":"new"}')
    expect(await queue.receive()).toMatchObject([{ value: 'new' }])
    expect((await sendGet(target(), other)).json['backlog']).toBe(7)
    expect((await sendGet(target(), `/v1/topics/${queue.topic}.q.dead/records?wait=10s`)).json['records']).toHaveLength(
      1,
    )
    expectProblem(await sendRequest(target(), 'POST', `${queue.path}2/purge`), 404, 'unknown-queue')
  })

  test('a receive returns at least one record even if maxBytes is 0', async () => {
    const queue = await new QueueCaller().put()
    await queue.produce('[{"value":"a"},{"value":"b"}]')
    expect(await queue.receive('limit=100&maxBytes=0B')).toMatchObject([{ value: 'a' }])
    const { json } = await sendGet(target(), `${queue.path}/records?state=leased&maxBytes=0B`)
    expect(json['records']).toMatchObject([{ value: 'a' }])
  })

  test('redelivers a nacked record with an incremented attempt count and dead-letters it after the last attempt', async () => {
    const queue = await new QueueCaller().put({ attemptsMax: 2, backoffMs: [] })
    await queue.produce('[{"key":"k","value":"a","headers":{"h":"v"}},{"value":"b"}]')
    const [a, b] = await queue.receive()
    expect((await queue.say('nack', [a.receipt, b.receipt], { delayMs: 0, reason: 'no such mailbox' })).status).toBe(
      200,
    )
    const [again] = await queue.receive('limit=1')
    expect([again.value, again.attempt]).toEqual(['a', 2])
    await queue.say('nack', [again.receipt], { reason: 'no "mailbox"' })
    expect(await queue.counts()).toMatchObject({ ready: 1, dead: 1 })
    const seen = await sendGet(target(), `${queue.path}/records?state=dead`)
    expect(seen.json['records']).toMatchObject([{ offset: 0, value: 'a', attempts: 2, reason: 'no "mailbox"' }])
    // The dead-letter topic is created with the first dead record.
    const letters = async (): Promise<TestResponse> =>
      sendGet(target(), `/v1/topics/${queue.topic}.q.dead/records?wait=10s`)
    while ((await letters()).status === 404) await Bun.sleep(10)
    expect((await letters()).json['records']).toMatchObject([
      { value: 'a', key: 'k', headers: { h: 'v', 'naru-dead-topic': queue.topic, 'naru-dead-offset': '0' } },
    ])
    expect((await sendRequest(target(), 'POST', `${queue.path}/redrive`)).json).toEqual({ count: 1 })
    expect((await queue.receive()).map(({ value, attempt }) => [value, attempt])).toEqual([
      ['a', 1],
      ['b', 2],
    ])
  })

  test("dead-letters a record with the maximum size or header count unchanged, even if it exceeds the dead-letter topic's size limit", async () => {
    const queue = await new QueueCaller().put()
    const letters = `/v1/topics/${queue.topic}.q.dead`
    const small = await sendJson(target(), 'PUT', letters, { config: { recordBytesMax: 1_024 } })
    expect(small.status).toBe(201)
    const headers = Object.fromEntries(Array.from({ length: 64 }, (_, n) => [`h${n}`, 'v']))
    const recordBytesMax = limits.LARGE_RECORD_BYTES_MAX
    await sendJson(target(), 'PATCH', `/v1/topics/${queue.topic}`, { config: { recordBytesMax } })
    const value = 'x'.repeat(recordBytesMax - 2)
    await queue.produce(JSON.stringify([{ value }]))
    await queue.produce(JSON.stringify([{ value: 2, headers }]))
    for (let i = 0; i < 2; i++) {
      const [{ receipt }] = await queue.receive('limit=1&wait=20s')
      await queue.say('nack', [receipt], { dead: true })
    }
    expect((await sendRequest(target(), 'DELETE', `${queue.path}/dead`)).json).toEqual({ count: 2 })
    const first = (await sendGet(target(), `${letters}/records?limit=1`)).json
    const second = (await sendGet(target(), `${letters}/records?cursor=${first['cursor'] as string}`)).json
    const copies = [first, second].flatMap(({ records }) => records as DeadLetterRecord[])
    const [large, many] = copies.toSorted((a, b) => String(b.value).length - String(a.value).length)
    expect([large.value === value, large.headers['naru-dead-offset']]).toEqual([true, '0'])
    expect(many).toMatchObject({ value: 2, headers: { ...headers, 'naru-dead-offset': '1' } })
  })

  test('rejects a queue whose dead-letter topic is compacted, is indexed or has too long a name', async () => {
    const queue = await new QueueCaller().put()
    const compacted = uniqueTopicName()
    const config = { cleanup: 'compact' }
    expect((await sendJson(target(), 'PUT', `/v1/topics/${compacted}`, { config })).status).toBe(201)
    expectProblem(await sendJson(target(), 'PUT', queue.path, { deadLetter: compacted }), 422, 'invalid')
    const indexed = uniqueTopicName()
    expect((await sendJson(target(), 'PUT', `/v1/topics/${indexed}`, { config: { keyIndex: 'on' } })).status).toBe(201)
    expectProblem(await sendJson(target(), 'PUT', queue.path, { deadLetter: indexed }), 422, 'invalid')
    expect((await sendJson(target(), 'PUT', `/v1/topics/${queue.topic}.r.dead`, { config })).status).toBe(201)
    expectProblem(await sendJson(target(), 'PUT', `/v1/topics/${queue.topic}/queues/r`, {}), 422, 'invalid')
    const long = `/v1/topics/${queue.topic}/queues/${'q'.repeat(249)}`
    expectProblem(await sendJson(target(), 'PUT', long, {}), 422, 'invalid')
    expect((await sendJson(target(), 'PUT', long, { deadLetter: `${queue.topic}.dead` })).status).toBe(201)
    expect((await sendJson(target(), 'PUT', long, {})).json).toMatchObject({ deadLetter: `${queue.topic}.dead` })
  })

  test('a queue redrive redelivers only the dead-lettered records in the requested range, up to the requested limit', async () => {
    const queue = await new QueueCaller().put({ attemptsMax: 1 })
    for (const value of ['a', 'b', 'c', 'd']) await queue.produce(JSON.stringify({ value }))
    await queue.say(
      'nack',
      (await queue.receive('limit=4')).map(({ receipt }) => receipt),
    )
    const redrive = async (ask: object): Promise<unknown> =>
      (await sendJson(target(), 'POST', `${queue.path}/redrive`, ask)).json
    const { records } = (await sendGet(target(), `/v1/topics/${queue.topic}/records`)).json as {
      records: { appendedAt: number }[]
    }
    expect(await redrive({ from: '-2', limit: 1 })).toEqual({ count: 1 })
    expect(await redrive({ until: `@${records[0].appendedAt}` })).toEqual({ count: 0 })
    expect(await redrive({ from: '-3', until: '-1' })).toEqual({ count: 1 })
    expect(await redrive({ from: 'sometime' })).toMatchObject({ outcome: 'none' })
    expect((await queue.receive('limit=9')).map(({ value }) => value)).toEqual(['b', 'c'])
  })

  test('a queue receive that returns no records reports how many records are waiting for redelivery', async () => {
    const queue = await new QueueCaller().put()
    await queue.produce('[{"value":1},{"value":2}]')
    const [one] = await queue.receive('limit=2')
    await queue.say('nack', [one.receipt], { delayMs: 60_000 })
    expect((await sendRequest(target(), 'POST', `${queue.path}/receive`)).json).toEqual({
      records: [],
      ready: 0,
      waiting: 1,
    })
  })

  test('a waiting receiver gets a released record, and the old receipt fails with lease-lost', async () => {
    const queue = await new QueueCaller().put()
    const waiting = queue.receive('wait=20s')
    await queue.produce('{"value":1}')
    const [first] = await waiting
    const next = queue.receive('wait=20s&lease=60s')
    expect((await queue.say('extend', [first.receipt], { leaseMs: 60_000 })).status).toBe(200)
    await queue.say('release', [first.receipt])
    const [second] = await next
    expect([second.offset, second.attempt]).toEqual([0, 1])
    const lost = await queue.say('ack', [first.receipt, second.receipt])
    expectProblem(lost, 409, 'lease-lost', 'partial')
    expect(lost.json).toMatchObject({ lost: [first.receipt], count: 1 })
    expectProblem(await queue.say('nack', [second.receipt]), 409, 'lease-lost')
    expect((await queue.say('ack', [second.receipt])).status).toBe(200)
  })

  test('a queue filters by tag, and an NDJSON receive with ack=now returns records without leases', async () => {
    const queue = await new QueueCaller().put({ tags: ['mail'] }, 3)
    await queue.produce(
      '[{"key":"1","value":1,"tags":["mail"]},{"key":"2","value":2},{"key":"3","value":3,"tags":["mail"]}]',
    )
    const lines = await sendPost(target(), `${queue.path}/receive?limit=9&ack=now`, '', ACCEPT_NDJSON)
    const records = lines.text
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line) as LeasedRecord)
    expect(new Set(records.map(({ value }) => value))).toEqual(new Set([1, 3]))
    expect(records[0]).not.toHaveProperty('receipt')
    expect(await queue.counts()).toMatchObject({ leased: 0 })
  })

  test('with key ordering, delivers the next record of a key only after the previous one is acknowledged', async () => {
    const queue = await new QueueCaller().put({ order: 'key' })
    await queue.produce('[{"key":"a","value":1},{"key":"a","value":2},{"key":"b","value":3},{"value":4}]')
    const first = await queue.receive()
    expect(first.map(({ value }) => value)).toEqual([1, 3, 4])
    const next = queue.receive('wait=20s')
    await queue.say('ack', [first[0].receipt])
    expect((await next).map(({ value }) => value)).toEqual([2])
    expectProblem(await sendJson(target(), 'PUT', queue.path, { order: 'none' }), 409, 'queue-differs')
    expect((await sendJson(target(), 'PUT', queue.path, { leaseMs: 5_000 })).json).toMatchObject({ order: 'key' })
  })

  test('a queue delivers later records while one is unacknowledged, and reports the partition as full at the limit of unacknowledged records', async () => {
    const queue = await new QueueCaller().put({ leaseMs: 600_000 })
    const lines = `/v1/topics/${queue.topic}/records?split=lines`
    expect((await sendPost(target(), lines, 'x\n'.repeat(limits.QUEUE_LEASED_MAX + 1_002))).status).toBe(200)
    const [stuck] = await queue.receive('')
    const done = (await queue.receive('limit=1000')).map(({ receipt }) => receipt)
    expect((await queue.say('ack', done)).json).toEqual({ count: 1_000 })
    while ((await queue.receive('limit=1000')).length > 0);
    expect(await queue.counts()).toMatchObject({ leased: limits.QUEUE_LEASED_MAX, backlog: 2 })
    const receive = `${queue.path}/receive`
    expect((await sendRequest(target(), 'POST', receive)).json).toEqual({
      records: [],
      ready: 0,
      waiting: 0,
      full: [0],
    })
    expect((await sendRequest(target(), 'POST', receive, { headers: ACCEPT_NDJSON })).headers.get('naru-full')).toBe(
      '0',
    )
    expect((await sendGet(target(), queue.path)).json).toMatchObject({ partitions: [{ firstHeld: 0, isFull: true }] })
    const next = queue.receive('wait=20s&limit=2')
    await queue.say('ack', [stuck.receipt])
    expect(await next).toMatchObject([{ offset: limits.QUEUE_LEASED_MAX + 1_000 }])
  })

  test("partially updates, lists and deletes a queue, and keeps the topic's records", async () => {
    const queue = await new QueueCaller().put({ leaseMs: 5_000 })
    const changed = await sendJson(target(), 'PUT', queue.path, { attemptsMax: 0 })
    expect([changed.status, changed.json['leaseMs'], changed.json['attemptsMax']]).toEqual([200, 5_000, 0])
    await queue.produce('{"value":1}')
    const listed = await sendGet(target(), `/v1/topics/${queue.topic}/queues`)
    expect(listed.json).toMatchObject({ queues: [{ queue: 'q', backlog: 1 }] })
    expect((await sendRequest(target(), 'DELETE', queue.path)).json).toEqual({ topic: queue.topic, queue: 'q' })
    expectProblem(await sendGet(target(), queue.path), 404, 'unknown-queue')
    expectProblem(await sendRequest(target(), 'POST', `${queue.path}/receive`), 404, 'unknown-queue')
    expect((await sendGet(target(), `/v1/topics/${queue.topic}/records`)).json['records']).toHaveLength(1)
  })

  test('a queue rejects stale receipts, too many receipts and receipts from another queue, and a waiting receive fails if the queue is deleted', async () => {
    const [queue, other] = [await new QueueCaller().put(), await new QueueCaller().put()]
    for (const one of [queue, other]) await one.produce('[{"value":1},{"value":2}]')
    const [first, second] = await queue.receive()
    const own = (await other.receive()).map(({ receipt }) => receipt)
    for (const what of ['ack', 'nack', 'release']) {
      expectProblem(await other.say(what, [first.receipt, second.receipt]), 409, 'lease-lost')
    }
    expect(await other.counts()).toMatchObject({ leased: 2 })
    for (let n = 0; n < 2; n++) expect((await other.say('ack', own)).json).toEqual({ count: 2 })
    for (const one of [first.receipt, '0.0.abcdefghijklmnop']) {
      expectProblem(await other.say('ack', [one]), 409, 'lease-lost')
    }
    const many = Array.from({ length: 1_001 }, () => first.receipt)
    expectProblem(await queue.say('ack', many), 422, 'invalid')
    expect(await queue.counts()).toMatchObject({ leased: 2 })
    // The list contains one valid receipt and duplicates of it.
    expect((await queue.say('ack', many.slice(1))).status).toBe(200)
    expect(await queue.counts()).toMatchObject({ leased: 1 })

    const waiting = sendRequest(target(), 'POST', `${queue.path}/receive?wait=30s`)
    expect((await sendRequest(target(), 'DELETE', queue.path)).status).toBe(200)
    expectProblem(await waiting, 404, 'unknown-queue')
    expectProblem(await queue.say('ack', [second.receipt]), 404, 'unknown-queue')
    expect((await sendJson(target(), 'PUT', queue.path, {})).status).toBe(201)
    expectProblem(await queue.say('ack', [second.receipt]), 409, 'lease-lost')
    expect((await queue.receive()).map(({ value, attempt }) => [value, attempt])).toEqual([
      [1, 1],
      [2, 1],
    ])
  })

  test('rejects invalid queue settings, parameters and receipts without changing any lease', async () => {
    const queue = await new QueueCaller().put()
    await queue.produce('{"value":1}')
    const [{ receipt }] = await queue.receive()
    const at = `/v1/topics/${queue.topic}/queues`
    expectProblem(await sendJson(target(), 'PUT', `${at}/a b`, {}), 422, 'invalid')
    expectProblem(await sendJson(target(), 'PUT', `${at}/x`, { leaseMs: 1 }), 422, 'invalid')
    expectProblem(await sendJson(target(), 'PUT', `${at}/x`, { from: 'yesterday' }), 400, 'malformed')
    expectProblem(await sendJson(target(), 'PUT', '/v1/topics/none/queues/x', { ratePerS: 0 }), 422, 'invalid')
    expectProblem(await sendJson(target(), 'POST', '/v1/topics/none/queues/x/redrive', {}), 404, 'unknown-topic')
    expectProblem(await sendJson(target(), 'PUT', '/v1/topics/__groups/queues/x', {}), 403, 'internal-topic')
    for (const query of ['limit=0', 'lease=5', 'lease=999ms', 'lease=13h', 'ack=never', 'wait=1d']) {
      expectProblem(await sendRequest(target(), 'POST', `${queue.path}/receive?${query}`), 400, 'malformed')
    }
    for (const deadLetter of [queue.topic, '.', '..']) {
      expectProblem(await sendJson(target(), 'PUT', queue.path, { deadLetter }), 422, 'invalid')
    }
    expectProblem(await queue.say('ack', ['0.0.']), 422, 'invalid')
    expectProblem(await queue.say('extend', [receipt], { leaseMs: 0 }), 422, 'invalid')
    expectProblem(await queue.say('ack', ['0.0.abc', '7.0.abc', '0.99.abc']), 409, 'lease-lost')
    expect(await queue.counts()).toMatchObject({ leased: 1 })
  })
})
