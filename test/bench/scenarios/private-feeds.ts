// Measures how the cost of filtered readers grows with their number. Each measurement has a broker of its own.
//
//   bun test/bench/scenarios/private-feeds.ts [--only sockets,polls,…] [--binary PATH] [--nats PATH]

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { binaryPath, type BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { PendingLongPolls } from '../parked-polls.ts'
import { cpuSeconds, pinToCore, SERVER_CORE, startBroker } from '../servers.ts'
import { Deliveries, NATS_CONNECT, openNatsPublishers, openSockets, VALUE } from '../subscriber-sockets.ts'

const { values: flags } = parseArgs({
  options: { only: { type: 'string' }, binary: { type: 'string' }, nats: { type: 'string' } },
})
const USERS = 9_000
const PRODUCERS = 16
const SLICE_MS = 1_500
const RECORDS_PATH = '/v1/topics/t/records'
const scratch = createScratchFolder('private-feeds')
let brokerCount = 0

const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i)
const recordFor = (user: number): object => ({ key: `u${user}`, value: VALUE })

async function withBroker<T>(measure: (broker: BrokerProcess) => Promise<T>, config = {}): Promise<T> {
  const data = join(scratch.folder, String(brokerCount++))
  const broker = await startBroker(data, ['--push-allow', '127.0.0.1'], { binary: flags.binary ?? binaryPath() })
  try {
    await broker.call('PUT', '/v1/topics/t', { partitions: 1, config })
    return await measure(broker)
  } finally {
    await broker.kill()
  }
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
  counts: number[],
  measure: (broker: BrokerProcess, count: number) => Promise<Figures>,
): Promise<void> {
  for (const count of counts) report(`${count} readers`, await withBroker((broker) => measure(broker, count)))
}

function report(name: string, figures: Figures): void {
  const cells = Object.entries(figures).map(([unit, value]) => `${Number(value.toPrecision(3))} ${unit}`)
  console.log(`  ${name}: ${cells.join(', ')}`)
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
async function measureNats(binary: string): Promise<void> {
  const config = join(scratch.folder, 'nats.conf')
  writeFileSync(config, 'listen: "127.0.0.1:-1"\nwebsocket { host: "127.0.0.1", port: -1, no_tls: true }\n')
  const log = join(scratch.folder, 'nats.log')
  writeFileSync(log, '')
  await using server = Bun.spawn([binary, '-c', config, '-l', log], { env: { GOMAXPROCS: '1' } })
  while (!(await Bun.file(log).text()).includes('Server is ready')) await Bun.sleep(50)
  pinToCore(server, SERVER_CORE)
  const url = /ws:\/\/\S+/.exec(await Bun.file(log).text())![0]
  using deliveries = await openSockets(url, USERS, (user) => `${NATS_CONNECT}SUB u${user} 1\r\nPING\r\n`, 'PONG')
  const publish = await openNatsPublishers(url, PRODUCERS)
  for (const size of [1, 100])
    report(`NATS, batches of ${size}`, await measureRate(server.pid, size, deliveries, publish))
}

const BENCHMARKS: Record<string, () => Promise<void>> = {
  sockets: () =>
    compare([10, USERS], async (broker, count) => {
      using deliveries = await subscribe(broker, count, {})
      const step = (i: number): Promise<unknown> =>
        Promise.all([broker.call('POST', RECORDS_PATH, recordFor(i % count)), deliveries.reach(i + 1)])
      return { 'µs CPU per record': await cpuPerStep(broker, step) }
    }),

  polls: () =>
    compare([10, 5_000], async (broker, count) => {
      const path = (user: number, offset: number): string => `${RECORDS_PATH}?key=u${user}&cursor=0.${offset}&wait=60s`
      const request = (i: number): Buffer => Buffer.from(`GET ${path(i + 1, 0)} HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n`)
      const idle = await PendingLongPolls.open(broker.port, request, count - 1)
      const step = (i: number): Promise<unknown> =>
        Promise.all([broker.call('GET', path(0, i)), broker.call('POST', RECORDS_PATH, recordFor(0))])
      const cpu = await cpuPerStep(broker, step)
      idle.close()
      return { 'µs CPU per record': cpu }
    }),

  'remote-polls': async () => {
    const cluster = await ClusterProcesses.start(3)
    try {
      const broker = cluster.broker(1)
      await broker.call('PUT', '/v1/topics/t', { partitions: 16 })
      const isLed = async (): Promise<boolean> =>
        (await broker.call<{ caughtUp: boolean }>('GET', RECORDS_PATH)).caughtUp
      await pollUntilTrue(Date.now() + 30_000, isLed)
      const request = Buffer.from(`GET ${RECORDS_PATH}?wait=60s HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n`)
      const polls = await PendingLongPolls.open(broker.port, () => request, 5_000)
      await Bun.sleep(3 * SLICE_MS)
      const sentMs = performance.now()
      await broker.call('POST', RECORDS_PATH, recordFor(0))
      const answeredMs = await polls.answered(30_000)
      polls.close()
      report('16 partitions on three brokers', { 'polls served': answeredMs.filter((ms) => ms > sentMs).length })
    } finally {
      await cluster.end()
    }
  },

  rate: async () => {
    for (const count of [0, USERS]) {
      await withBroker(async (broker) => {
        using deliveries = count === 0 ? null : await subscribe(broker, count, {})
        const publish = (users: number[]): Promise<unknown> =>
          broker.call('POST', RECORDS_PATH, { records: users.map(recordFor) })
        for (const size of [1, 100])
          report(`${count} readers, batches of ${size}`, await measureRate(broker.pid, size, deliveries, publish))
      })
    }
    if (flags.nats !== undefined) await measureNats(flags.nats)
  },

  reconnect: () =>
    compare([USERS / 10, USERS], async (broker, count) => {
      for (let first = 0; first < count; first += 10)
        await broker.call('POST', RECORDS_PATH, { records: range(10).map((i) => recordFor(first + i)) })
      const before = cpuSeconds(broker.pid)
      using deliveries = await subscribe(broker, count, { cursor: '0.0' })
      await deliveries.reach(count)
      return { 'ms CPU': (cpuSeconds(broker.pid) - before) * 1e3 }
    }),

  queues: () =>
    compare([10, 1_000], async (broker, count) => {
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

  broadcast: () =>
    compare([1_000], async (broker, count) => {
      using deliveries = await subscribe(broker, count, { keys: undefined })
      const step = (i: number): Promise<unknown> =>
        Promise.all([broker.call('POST', RECORDS_PATH, recordFor(0)), deliveries.reach((i + 1) * count)])
      return { 'µs CPU per record': await cpuPerStep(broker, step) }
    }),

  state: () =>
    withBroker(
      async (broker) => {
        for (let first = 0; first < 1e6; first += 1_000) {
          const records = range(1_000).map((i) => ({
            key: `k${first + i}`,
            value: i,
            tags: [`u${Math.floor((first + i) / 20)}`],
          }))
          await broker.call('POST', RECORDS_PATH, { records })
        }
        for (const from of ['earliest', 'state']) {
          const read = async (): Promise<void> => {
            for (let start = `from=${from}`; ;) {
              const path = `${RECORDS_PATH}?tags=u50&${start}`
              const page = await broker.call<{ cursor: string; caughtUp: boolean }>('GET', path)
              if (page.caughtUp) return
              start = `cursor=${page.cursor}`
            }
          }
          report(`from=${from}`, { 'ms CPU': (await cpuPerStep(broker, read)) / 1e3 })
        }
      },
      { keyIndex: 'on' },
    ),
}

try {
  for (const name of flags.only?.split(',') ?? Object.keys(BENCHMARKS)) {
    console.log(name)
    await BENCHMARKS[name]()
  }
} finally {
  scratch.remove()
}
