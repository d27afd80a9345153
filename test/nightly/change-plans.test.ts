// Tests on three brokers that a change has the same plan through every front end, and that a plan is quick.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import type { Effect } from '../../src/core/services/changes/index.ts'
import { COLUMNS } from '../edge/operations/matrix/changes.ts'
import { runCli, waitUntil } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'
import { FRONT_ENDS, sqsOf, NO_KEY } from '../support/front-ends.ts'

let cluster: ClusterProcesses
const on = (id: number, topic: string) => ({ broker: cluster.broker(id), key: NO_KEY, topic })
const call = (id: number, method: string, path: string, body?: unknown) =>
  cluster.broker(id).call<{ effects?: Effect[]; warnings: string[]; isComplete: boolean }>(method, `/v1/${path}`, body)
const summarize = (effects: Effect[] = []) =>
  effects.map(({ code, subject }) => `${code} ${subject.kind} ${subject.name}`).sort()

beforeAll(async () => {
  cluster = await ClusterProcesses.start(3, ['--kafka-port', '0'])
  await call(1, 'PUT', 'topics/t', { partitions: 3 })
  await call(1, 'PUT', 'topics/t/queues/q')
  await call(2, 'PUT', 'topics/source/queues/q', { deadLetter: 't' })
  await call(3, 'PUT', 'schedules/s', { topic: 't', every: '30d', record: { value: 'a keyless record' } })
  await call(
    1,
    'POST',
    'topics/t/records',
    Array.from({ length: 30 }, (_, value) => ({ key: `${value}`, value })),
  )
  await call(2, 'PUT', 'groups/g/offsets', { offsets: [{ topic: 't', partition: 0, nextOffset: 0 }] })
  await waitUntil(async () => (await call(1, 'GET', 'topics/t/uses')).isComplete)
})

afterAll(() => cluster.end())

// The cluster has no archive.
test.each(Object.keys(COLUMNS).filter((name) => !/^reset|archive=/.test(name)))(
  'every broker and naru apply plan alike: %s',
  async (name) => {
    const {
      config,
      queue,
      request: [method, path, given],
    } = COLUMNS[name]
    const body = config ? { config: { ...config, ...given!.config! } } : given && { ...queue, ...given }
    const plans = await Promise.all(
      [1, 2, 3].map(async (id) => summarize((await call(id, method, `topics/t${path}?dryRun=true`, body)).effects)),
    )
    expect(plans).toEqual(Array(3).fill(plans[0]))
    if (!name.startsWith('set ')) return
    const input = JSON.stringify({ topics: { t: queue ? { queues: { q: body } } : body } })
    const { out } = await runCli(['apply', '-', '--dry-run', '--json', '--server', cluster.urlOf(2)], { input })
    expect(summarize(JSON.parse(out)[0].effects)).toEqual(plans[0])
  },
)

test.each(FRONT_ENDS.filter(({ transport }) => transport === 'sqs' || transport === 'kafka'))(
  'health reports a harmful change through $transport',
  async (frontEnd) => {
    const topic = frontEnd.transport
    await sqsOf(on(1, topic)).createQueue({ QueueName: topic })
    await call(1, 'POST', `topics/${topic}/records`, [{ value: 1 }])
    expect(await frontEnd.setRetention!(on(2, topic), 3_600_000)).toBe(true)
    await waitUntil(async () => JSON.stringify(await call(3, 'GET', 'health')).includes(`has changed topic ${topic}`))
  },
)

test('while a broker hangs, --strict stops a minInSyncReplicas that the others cannot meet', async () => {
  const server = ['--strict', '--server', cluster.urlOf(1)]
  const input = 'topics: {t: {config: {minInSyncReplicas: 3}}}'
  const hasReplicas = (count: number) => async () => {
    const view = await cluster
      .broker(1)
      .call<{ partitions: { isr: number[] }[] }>('GET', '/v1/topics/t')
      .catch(() => null)
    return view?.partitions.every(({ isr }) => isr.length === count) === true
  }
  process.kill(cluster.broker(3).pid, 'SIGSTOP')
  try {
    await waitUntil(hasReplicas(2))
    for (const command of [
      ['apply', '-'],
      ['topic', 'alter', 't', '--config', 'minInSyncReplicas=3'],
    ])
      expect(await runCli([...command, ...server], { input })).toMatchObject({
        code: 1,
        err: expect.stringContaining('fail until 3 replicas'),
      })
  } finally {
    process.kill(cluster.broker(3).pid, 'SIGCONT')
  }
  await waitUntil(hasReplicas(3))
})

test('a dry run answers within two seconds with 1,000 queues, and while any one broker hangs', async () => {
  for (let i = 0; i < 1_000; i += 20)
    await Promise.all(Array.from({ length: 20 }, (_, j) => call(1, 'PUT', `topics/t/queues/q${i + j}`)))
  const plan = async (id: number): Promise<string> => {
    const startMs = performance.now()
    const { warnings } = await call(id, 'PATCH', 'topics/t?dryRun=true', { config: { cleanup: 'compact' } })
    console.log(`dry run: ${Math.round(performance.now() - startMs)} ms`)
    expect(performance.now() - startMs).toBeLessThan(2_000)
    return warnings.join()
  }
  expect(await plan(1)).toContain('992 more')
  for (const id of [1, 2, 3]) {
    process.kill(cluster.broker(id).pid, 'SIGSTOP')
    expect(await plan((id % 3) + 1).finally(() => process.kill(cluster.broker(id).pid, 'SIGCONT'))).toContain(
      'Not every broker',
    )
    await waitUntil(async () => (await call(id, 'GET', 'topics/t/uses')).isComplete)
  }
})
