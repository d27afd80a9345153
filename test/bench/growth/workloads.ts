// What the growth benchmark multiplies, and the operations that it measures at each size.

import { paths } from '../../../openapi/openapi.json'
import { type BrokerProcess, pollUntilTrue } from '../../support/broker-process.ts'

export type Call = BrokerProcess['call']

export interface Operation {
  /** Set if the operation has to visit every object, so that its cost may grow in proportion. */
  readonly isSurvey?: boolean
  run(call: Call): Promise<unknown>
}

export interface Dimension {
  /** The smaller size. The larger is ten times as much. */
  readonly size: number
  /** The number of objects that one call of `add` creates. */
  readonly step?: number
  add(call: Call, index: number, url: string): Promise<unknown>
  readonly operations?: Readonly<Record<string, Operation>>
}

const TOPIC = '/v1/topics/t'
const QUEUE = `${TOPIC}/queues/q`
const WORK = '/v1/topics/work'
const RECORD = { key: 'k', value: 1 }
const BATCH = 1_000
const TIME_ZONES = Intl.supportedValuesOf('timeZone')
/** Covers one run of the health check, the replica maintenance and the clock check of schedules. */
const BACKGROUND_MS = 10_500
const WAIT_TIMEOUT_MS = 120_000
/** The values of path parameters, which name the objects of `createFixtures`. */
const PARAMETERS = {
  topic: 't',
  partition: 0,
  offset: 0,
  queue: 'q',
  group: 'g',
  schedule: 's',
  scheduled: 'd',
  webhook: 'w',
  broker: 1,
  recordKey: 'k',
}
const QUERIES = {
  '/v1/records': ['?topics=t&limit=100'],
  '/v1/topics': ['', '?stats=true'],
  '/v1/groups': ['', '?stats=true'],
  '/v1/schedules': ['', '?limit=100'],
  '/v1/topics/{topic}/search': ['?key=k&limit=1'],
  '/v1/topics/{topic}/queues/{queue}/job': ['?id=d'],
}
/** The routes that stream, return no JSON or need a backup, an archive, a transaction or API keys. */
const SKIPPED_ROUTES = /\/stream$|\/batches$|^\/v1\/(archive|keys)|\{transaction\}/
/** The routes that aggregate or search all objects, or select a page from an unsorted table. */
const SURVEY_ROUTES = /^\/metrics$|\/job$|^\/v1\/(health|cluster|brokers|reassignments|groups$|queues$|schedules$)/

const batchOf = (first: number, fields = {}) => ({
  records: Array.from({ length: BATCH }, (_, i) => ({ key: `k${first + i}`, value: i, ...fields })),
})

export async function createFixtures(call: Call): Promise<void> {
  await call('PUT', TOPIC, { partitions: 1, config: { keyIndex: 'on' } })
  await call('POST', `${TOPIC}/records`, RECORD)
  await call('POST', `${TOPIC}/records?delay=1d&scheduleId=d`, RECORD)
  await call('PUT', QUEUE, { from: 'earliest' })
  await call('PUT', `${WORK}/queues/q`, {})
  await call('PUT', `${TOPIC}/webhooks/w`, {})
  await joinGroup(call, 'g')
  await call('PUT', '/v1/schedules/s', { every: '1d', topic: 't', record: RECORD })
}

function joinGroup(call: Call, group: string): Promise<unknown> {
  return call('PUT', `/v1/groups/${group}/members/m`, { topics: ['t'], from: 'earliest', sessionMs: 300_000 })
}

function createAndDelete(path: string, body: object): Operation {
  return { run: (call) => call('PUT', path, body).then(() => call('DELETE', path)) }
}

function* readOperations(): Iterable<[string, Operation]> {
  for (const [route, methods] of Object.entries(paths)) {
    if (!('get' in methods) || SKIPPED_ROUTES.test(route)) continue
    for (const query of QUERIES[route] ?? ['']) {
      const path = route.replaceAll(/\{(\w+)\}/g, (_, name) => PARAMETERS[name]) + query
      yield [`GET ${path}`, { isSurvey: SURVEY_ROUTES.test(route), run: (call) => call('GET', path) }]
    }
  }
}

/** The operations that are measured in every dimension. */
export const OPERATIONS: Readonly<Record<string, Operation>> = {
  ...Object.fromEntries(readOperations()),
  // The response is cached for a second.
  'GET /metrics': { isSurvey: true, run: (call) => Bun.sleep(1_000).then(() => call('GET', '/metrics')) },
  produce: { run: (call) => call('POST', `${TOPIC}/records`, RECORD) },
  'produce with a delay': { run: (call) => call('POST', `${TOPIC}/records?delay=1d`, RECORD) },
  'run a job': {
    async run(call) {
      await call('POST', `${TOPIC}/records`, RECORD)
      const { records } = await call('POST', `${QUEUE}/receive?limit=1&wait=20s`)
      await call('POST', `${QUEUE}/ack`, { receipts: [records[0].receipt] })
    },
  },
  'poll a group': {
    run: (call) => joinGroup(call, 'g').then(() => call('POST', '/v1/groups/g/members/m/poll?limit=1&wait=10ms')),
  },
  'commit a transaction': {
    async run(call) {
      const { transaction } = await call('POST', '/v1/transactions', {})
      await call('POST', `${WORK}/records?transaction=${transaction}`, RECORD)
      await call('POST', `/v1/transactions/${transaction}/commit`)
    },
  },
  // Every queue and group checks whether it has used the deleted topic.
  'create and delete a topic': { ...createAndDelete('/v1/topics/brief', {}), isSurvey: true },
  'create and delete a queue': createAndDelete(`${WORK}/queues/brief`, { deadLetter: null }),
  'create and delete a schedule': createAndDelete('/v1/schedules/brief', { every: '1d', topic: 't', record: RECORD }),
  'join and leave a group': createAndDelete('/v1/groups/brief/members/m', { topics: ['t'] }),
  'background tasks': { isSurvey: true, run: () => Bun.sleep(BACKGROUND_MS) },
}

export const DIMENSIONS: Readonly<Record<string, Dimension>> = {
  topics: { size: 400, add: (call, i) => call('POST', `/v1/topics/t${i}/records`, RECORD) },
  queues: { size: 400, add: (call, i) => call('PUT', `${TOPIC}/queues/q${i}`, { deadLetter: null }) },
  groups: { size: 400, add: (call, i) => joinGroup(call, `g${i}`) },
  keys: { size: 100_000, step: BATCH, add: (call, i) => call('POST', `${TOPIC}/records`, batchOf(i)) },
  delayed: {
    size: 100_000,
    step: BATCH,
    add: (call, i) => call('POST', `${TOPIC}/records`, batchOf(i, { delayMs: 3_600_000 + i * 1_000 })),
  },
  jobs: {
    size: 100_000,
    step: BATCH,
    async add(call, i) {
      await call('POST', `${TOPIC}/records`, batchOf(i, { key: 'job' }))
      await call('POST', `${QUEUE}/receive?limit=9&lease=1h&wait=20s`)
    },
  },
  schedules: {
    size: 1_000,
    add: (call, i) =>
      call('PUT', `/v1/schedules/s${i}`, {
        cron: '0 9 1 * *',
        timeZone: TIME_ZONES[i % TIME_ZONES.length],
        topic: 't',
        record: RECORD,
      }),
  },
  firings: {
    size: 1_000,
    add: (call, i) =>
      call('PUT', `/v1/schedules/s${i}`, {
        cron: '*/10 * * * * *',
        timeZone: 'Europe/Berlin',
        topic: 'work',
        record: RECORD,
      }),
    // All schedules fire together once in this time, which would disturb any other measurement.
    operations: { 'background tasks': OPERATIONS['background tasks'] },
  },
  subscribers: {
    size: 400,
    async add(_, i, url) {
      const socket = new WebSocket(`${url.replace('http', 'ws')}/v1/ws`, 'naru.v1.json')
      let reply
      socket.onopen = () => socket.send(JSON.stringify({ id: 's', op: 'subscribe', topics: ['t'], tags: [`u${i}`] }))
      socket.onmessage = ({ data }) => {
        if (JSON.parse(data).id === 's') reply ??= data
      }
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => reply !== undefined)
      if (JSON.parse(reply).op === 'error') throw new Error(reply)
    },
  },
}
