// Calls every method of the admin client with `dryRun`, and checks that the broker stays the same. The methods are taken
// from the class, so a new one is covered without a change to this file.

import { expect, test } from 'bun:test'
import { Admin } from '../../src/client/index.ts'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { FaultyProxy } from './faulty-proxy.ts'

const METHODS = Object.getOwnPropertyNames(Admin.prototype).filter((name) => !['constructor', 'close'].includes(name))
/** The methods that can plan, with the arguments that precede their options. */
const PLANNED: Readonly<Record<string, unknown[] | undefined>> = {
  createTopic: ['new', {}],
  alterTopic: ['t', { config: { retentionMs: 60_000 } }],
  resizeTopic: ['t', { count: 2 }],
  addPartitions: ['t', { count: 2 }],
  deleteTopic: ['t'],
  putQueue: ['t', 'new', {}],
  setQueueOrder: ['t', 'q', 'key'],
  purgeQueue: ['t', 'q'],
  deleteQueue: ['t', 'q'],
}

function call(admin: Admin, name: string, args: unknown[]): Promise<unknown> {
  return Promise.try(() => Reflect.apply(Reflect.get(admin, name), admin, args)).catch((error: unknown) => error)
}

async function describeCluster(admin: Admin): Promise<unknown> {
  const { config, partitions } = await admin.getTopic('t')
  const { order, paused, jobs } = await admin.getQueue('t', 'q')
  return {
    topics: (await admin.listTopics()).map(({ topic }) => topic),
    queues: (await admin.listQueues()).map(({ queue }) => queue),
    topic: { config, partitionCount: partitions.length },
    queue: { order, paused, waiting: jobs?.waiting },
    delayed: await admin.countDelayed('t'),
    schedules: await admin.listSchedules(),
    webhooks: await admin.listWebhooks('t'),
  }
}

test('with dryRun, every method plans or rejects, and changes nothing', async () => {
  const plan = { dryRun: true, effects: expect.any(Array) }
  await using cleanup = new AsyncDisposableStack()
  const { folder } = cleanup.adopt(createScratchFolder('dry-run'), ({ remove }) => remove())
  const broker = cleanup.adopt(await BrokerProcess.start({ data: folder }), (one) => one.kill())
  const proxy = cleanup.adopt(new FaultyProxy(() => broker.url), (one) => one.end())
  const admin = new Admin({ brokers: proxy.url })
  await admin.createTopic('t', { partitions: 1 })
  await admin.putQueue('t', 'q')
  await admin.putWebhook('t', 'q')
  await admin.putSchedule('t', { cron: '0 3 29 2 *', topic: 't', record: { value: 1 } })
  for (const query of ['', '?delay=1h']) await broker.call('POST', `/v1/topics/t/records${query}`, { value: 1 })
  const before = await describeCluster(admin)

  const changes: string[] = []
  proxy.fault = ({ method, url }) => {
    if (method !== 'GET' && !url.includes('dryRun=true')) changes.push(`${method} ${url}`)
    return null
  }
  for (const name of METHODS) {
    const args = PLANNED[name] ?? ['t', 'q', 'all', 0]
    if (name in PLANNED) expect(await call(admin, name, [...args, { dryRun: true }]), name).toMatchObject(plan)
    if (name in PLANNED) await call(admin, name, [...args, true])
    for (const options of [{ dryRun: true }, { dryRun: 'true' }, { dry_run: true }])
      for (let count = 0; count <= args.length + 1; count++)
        await call(admin, name, [...[...args, {}].slice(0, count), options])
    expect(changes, name).toEqual([])
  }
  expect(await describeCluster(admin)).toEqual(before)
  expect(String(await call(admin, 'cancelAllDelayed', ['t', { dryRun: true }]))).toBe(
    'TypeError: cancelAllDelayed does not support the "dryRun" option. Nothing was changed.',
  )
  expect(await call(admin, 'cancelAllDelayed', ['t', { dryRun: false }])).toBe(1)
})
