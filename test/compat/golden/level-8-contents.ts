// The part of the golden data folders that needs feature level 8: a resized topic with unfinished jobs in both sets, a
// fair queue with jobs in every state, dead jobs that do not fit in memory, and records with idempotency keys.

import { expect } from 'bun:test'
import type { BrokerProcess } from '../../support/broker-process.ts'
import { expectEventually, readValues, type Records } from './reading.ts'

const RESIZED = '/v1/topics/resized/queues/apply'
const FAIR = '/v1/topics/tenants/queues/serve'
const FAILING = '/v1/topics/failures/queues/run'
const SEQUENCE = [0, 1, 2, 3, 4, 5]
const FLOOD = Array.from({ length: 200 }, (_, i) => i)
/** More dead jobs than a partition of a queue keeps in memory if the broker has no budget for them. */
const DEAD_COUNT = 10_000
const KEYED_RECORDS = ['a', 'b'].map((value) => ({ value, idempotencyKey: value }))
const WEEK_MS = 7 * 86_400_000

export async function writeLevel8Contents(broker: BrokerProcess): Promise<void> {
  for (const topic of ['resized', 'tenants', 'failures', 'outbox'])
    await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1, config: { retentionMs: -1, archive: 'off' } })

  await broker.call('PUT', RESIZED, { order: 'key', backoffMs: [0] })
  for (const value of SEQUENCE) {
    if (value === SEQUENCE.length / 2) await broker.call('POST', '/v1/topics/resized/resize', { count: 2 })
    await broker.produce('resized', [{ key: 'k', value }])
  }

  await broker.call('PUT', FAILING, { backoffMs: [0], deadLetter: null })
  for (let count = 0; count < DEAD_COUNT; count += 1_000)
    await broker.produce(
      'failures',
      Array.from({ length: 1_000 }, (_, i) => ({ value: count + i })),
    )
  await drain(broker, FAILING, DEAD_COUNT, 'nack', { dead: true })

  expect((await broker.call<{ deadEvicted: number }>('GET', FAILING)).deadEvicted).toBeGreaterThan(0)

  await broker.call('PUT', FAIR, { fair: true, inFlightPerKeyMax: 50, ratePerKeyPerS: 1_000, backoffMs: [0] })
  for (const [value, action, body] of [
    ['done', 'ack', {}],
    ['dead', 'nack', { dead: true, reason: 'invalid' }],
    ['retrying', 'nack', { delayMs: WEEK_MS }],
    ['postponed', 'postpone', { delayMs: WEEK_MS }],
  ] as const) {
    await broker.produce('tenants', [{ key: value, value }])
    await drain(broker, FAIR, 1, action, body)
  }
  await broker.produce('tenants', [...FLOOD.map((value) => ({ key: 'busy', value })), { key: 'quiet', value: 'quiet' }])
  await broker.call('POST', `${FAIR}/receive?limit=10&wait=5s&lease=10s`)

  await broker.produce('outbox', KEYED_RECORDS)
  await expectLevel8Contents(broker)
}

/** Checks the stored contents without changing them. */
export async function expectLevel8Contents(broker: BrokerProcess): Promise<void> {
  const get = (path: string) => () => broker.call('GET', path)
  await expectEventually(() => readValues(broker, 'outbox'), ['a', 'b'])
  await expectEventually(get(FAILING), { dead: DEAD_COUNT })
  await expectEventually(get(FAIR), { fair: true, inFlightPerKeyMax: 50, ratePerKeyPerS: 1_000, completed: 1 })
  await expectEventually(get(`${FAIR}/jobs?state=dead`), { jobs: [{ offset: 1, reason: 'invalid' }] })
}

/** Checks that every unfinished job is delivered, and in order where the queue promises it. */
export async function expectLevel8WorkContinues(broker: BrokerProcess): Promise<void> {
  expect(await drain(broker, RESIZED, SEQUENCE.length)).toEqual(SEQUENCE)

  await expectEventually(() => broker.call('POST', `${FAIR}/retry`, {}), {})
  const unfinished = new Set<unknown>([...FLOOD, 'quiet', 'retrying', 'postponed'])
  expect(new Set(await drain(broker, FAIR, unfinished.size))).toEqual(unfinished)

  await expectEventually(() => broker.call('POST', `${FAILING}/redrive`, {}), {})
  await drain(broker, FAILING, DEAD_COUNT)
}

/** Checks the state that comes due or expires within days. */
export async function expectLevel8ShortLivedState(broker: BrokerProcess): Promise<void> {
  await expectEventually(() => broker.call('GET', `${FAIR}/jobs?state=retrying`), {
    jobs: expect.arrayContaining([2, 3].map((offset) => expect.objectContaining({ offset }))),
  })
  await expectEventually(() => broker.call('POST', '/v1/topics/outbox/records', KEYED_RECORDS), {
    records: [0, 1].map((offset) => ({ offset, duplicate: true })),
  })
}

/** Receives and settles jobs until it has seen `count` different values, and returns them in the order of delivery. */
async function drain(
  broker: BrokerProcess,
  queue: string,
  count: number,
  action = 'ack',
  body = {},
): Promise<unknown[]> {
  const received = new Set<unknown>()
  await expectEventually(
    async () => {
      const { records } = await broker.call<Records>('POST', `${queue}/receive?limit=1000&lease=10s`)
      for (const { value } of records) received.add(value)
      const receipts = records.map(({ receipt }) => receipt)
      if (receipts.length > 0) await broker.call('POST', `${queue}/${action}`, { receipts, ...body })
      return { count: received.size }
    },
    { count },
  )
  return [...received]
}
