// Measures how the cost of filtered readers grows with their number. Each measurement has a broker of its own.

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { BrokerProcess } from '../../support/broker-process.ts'
import { PendingLongPolls } from '../parked-polls.ts'
import { cpuSeconds, pinToCore, SERVER_CORE, withBroker } from '../servers.ts'
import { Deliveries, NATS_CONNECT, openNatsPublishers, openSockets, VALUE } from '../subscriber-sockets.ts'
import type { ComparisonRun } from '../runner/run.ts'

const USERS = 9_000
const PRODUCERS = 16
const SLICE_MS = 1_500
const RECORDS_PATH = '/v1/topics/t/records'
const SECTION = 'Private feeds'

const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i)
const recordFor = (user: number): object => ({ key: `u${user}`, value: VALUE })

function withTopic<T>(run: ComparisonRun, measure: (broker: BrokerProcess) => Promise<T>): Promise<T> {
  const flags = ['--push-allow', '127.0.0.1']
  return withBroker(run, (broker) => broker.call('PUT', '/v1/topics/t', {}).then(() => measure(broker)), flags)
}

function subscribe({ port }: BrokerProcess, count: number, fields: object): ReturnType<typeof openSockets> {
  const message = (user: number): string =>
    JSON.stringify({ op: 'subscribe', id: 's', topics: ['t'], keys: [`u${user}`], ...fields })
  return openSockets(`ws://127.0.0.1:${port}/v1/ws`, count, message, 'subscribed')
}

/** Repeats a step for a warm-up slice and three more, and returns the median CPU time of a step in microseconds. */
async function cpuPerStep({ pid }: BrokerProcess, step: (i: number) => Promise<unknown>): Promise<number> {
  const slices: number[] = []
  for (let i = 0; slices.length < 4;) {
    const [first, before, endMs] = [i, cpuSeconds(pid), performance.now() + SLICE_MS]
    while (performance.now() < endMs) await step(i++)
    slices.push(((cpuSeconds(pid) - before) * 1e6) / (i - first))
  }
  return slices.slice(1).sort((a, b) => a - b)[1]
}

type Figures = Record<string, number>

async function compare(
  run: ComparisonRun,
  readers: string,
  counts: number[],
  measure: (broker: BrokerProcess, count: number) => Promise<Figures>,
): Promise<void> {
  for (const count of counts)
    run.addFigures(SECTION, `${count} ${readers}`, await withTopic(run, (broker) => measure(broker, count)))
}

/** Runs closed-loop producers twice, and measures the second run up to the delivery of its last record. */
async function measureRate(
  pid: number,
  batchRecords: number,
  deliveries: Deliveries | null,
  publish: (users: number[], producer: number) => Promise<unknown>,
): Promise<Figures> {
  const run = async (): Promise<Figures> => {
    const [delivered, before, startMs] = [deliveries?.count ?? 0, cpuSeconds(pid), performance.now()]
    let sent = 0
    const produce = async (producer: number): Promise<void> => {
      while (performance.now() < startMs + SLICE_MS)
        await publish(
          range(batchRecords).map(() => sent++ % USERS),
          producer,
        )
    }
    await Promise.all(range(PRODUCERS).map(produce))
    await deliveries?.reach(delivered + sent)
    const seconds = (performance.now() - startMs) / 1_000
    return { 'records/s': sent / seconds, 'µs CPU per record': ((cpuSeconds(pid) - before) * 1e6) / sent }
  }
  await run()
  return run()
}

/** Measures core NATS, which stores nothing, with a subject per user. */
async function measureNats(run: ComparisonRun): Promise<void> {
  const config = join(run.options.dataFolder, 'nats.conf')
  writeFileSync(config, 'listen: "127.0.0.1:-1"\nwebsocket { host: "127.0.0.1", port: -1, no_tls: true }\n')
  const log = join(run.options.dataFolder, 'nats.log')
  writeFileSync(log, '')
  await using server = Bun.spawn([run.options.tools.natsServer, '-c', config, '-l', log], { env: { GOMAXPROCS: '1' } })
  while (!(await Bun.file(log).text()).includes('Server is ready')) await Bun.sleep(50)
  pinToCore(server, SERVER_CORE)
  const url = /ws:\/\/\S+/.exec(await Bun.file(log).text())![0]
  using deliveries = await openSockets(url, USERS, (user) => `${NATS_CONNECT}SUB u${user} 1\r\nPING\r\n`, 'PONG')
  const publish = await openNatsPublishers(url, PRODUCERS)
  for (const size of [1, 100])
    run.addFigures(SECTION, `NATS, batches of ${size}`, await measureRate(server.pid, size, deliveries, publish))
}

const BENCHMARKS: Record<string, (run: ComparisonRun) => Promise<void>> = {
  sockets: (run) =>
    compare(run, 'sockets', [10, USERS], async (broker, count) => {
      using deliveries = await subscribe(broker, count, {})
      const step = (i: number): Promise<unknown> =>
        Promise.all([broker.call('POST', RECORDS_PATH, recordFor(i % count)), deliveries.reach(i + 1)])
      return { 'µs CPU per record': await cpuPerStep(broker, step) }
    }),

  polls: (run) =>
    compare(run, 'polls', [10, 5_000], async (broker, count) => {
      const path = (user: number, offset: number): string => `${RECORDS_PATH}?key=u${user}&cursor=0.${offset}&wait=60s`
      const request = (i: number): Buffer => Buffer.from(`GET ${path(i + 1, 0)} HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n`)
      const idle = await PendingLongPolls.open(broker.port, request, count - 1)
      const step = (i: number): Promise<unknown> =>
        Promise.all([broker.call('GET', path(0, i)), broker.call('POST', RECORDS_PATH, recordFor(0))])
      const cpu = await cpuPerStep(broker, step)
      idle.close()
      return { 'µs CPU per record': cpu }
    }),

  rate: async (run) => {
    for (const count of [0, USERS]) {
      await withTopic(run, async (broker) => {
        using deliveries = count === 0 ? null : await subscribe(broker, count, {})
        const publish = (users: number[]): Promise<unknown> =>
          broker.call('POST', RECORDS_PATH, { records: users.map(recordFor) })
        for (const size of [1, 100])
          run.addFigures(
            SECTION,
            `${count} readers, batches of ${size}`,
            await measureRate(broker.pid, size, deliveries, publish),
          )
      })
    }
    if (run.select('nats').length > 1) await measureNats(run)
  },

  reconnect: (run) =>
    compare(run, 'resuming subscribers', [USERS / 10, USERS], async (broker, count) => {
      for (let first = 0; first < count; first += 10)
        await broker.call('POST', RECORDS_PATH, { records: range(10).map((i) => recordFor(first + i)) })
      const before = cpuSeconds(broker.pid)
      using deliveries = await subscribe(broker, count, { cursor: '0.0' })
      await deliveries.reach(count)
      return { 'ms CPU': (cpuSeconds(broker.pid) - before) * 1e3 }
    }),

  queues: (run) =>
    compare(run, 'queues', [10, 1_000], async (broker, count) => {
      const deliveries = new Deliveries()
      const respond = (): Response => (deliveries.add(1), new Response(null, { status: 204 }))
      await using endpoint = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: respond })
      for (const i of range(count))
        await broker.call('PUT', `/v1/topics/t/queues/q${i}`, { tags: [`u${i}`], push: { url: endpoint.url.href } })
      const written = async (): Promise<number> =>
        Number(/wchar: (\d+)/.exec(await Bun.file(`/proc/${broker.pid}/io`).text())![1])
      const before = await written()
      const step = (i: number): Promise<unknown> =>
        Promise.all([
          broker.call('POST', RECORDS_PATH, { value: VALUE, tags: [`u${i % count}`] }),
          deliveries.reach(i + 1),
        ])
      const cpu = await cpuPerStep(broker, step)
      return { 'µs CPU per record': cpu, 'bytes written per record': ((await written()) - before) / deliveries.count }
    }),
}

export async function measurePrivateFeeds(run: ComparisonRun): Promise<void> {
  for (const measure of Object.values(BENCHMARKS)) await measure(run)
}
