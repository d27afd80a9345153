// Runs the workloads of scenarios/defaults.ts and default-workers.ts with each system's own JavaScript client, at its default options. Its
// argument, input and output are those of compare-client.ts.

import type * as Client from '../../src/client/index.ts'
import type { LoadResult, LoadSpec } from './runner/load.ts'
import { HOST } from './runner/systems.ts'

interface Driver {
  /** Resolves when the server has stored the job. */
  send(): Promise<unknown>
  /** Starts a worker. `onCompleted` is called when the server has confirmed a job's completion, or after `ack()` in NATS. */
  work(handle: () => void, onCompleted: () => void): Promise<void> | void
}

/** Runs a workload until `deadline`. */
type Phase = (deadline: number) => Promise<Partial<LoadResult>>

interface Closable {
  close(): Promise<unknown>
}

/** The parts of the other clients that this script uses. Their packages are not dependencies of the project. */
interface Packages {
  bullmq: {
    Queue: new (name: string, options: object) => Closable & { add(name: string, data: object): Promise<unknown> }
    Worker: new (
      name: string,
      processor: () => Promise<unknown>,
      options: object,
    ) => Closable & { on(event: string, listener: (argument: unknown) => void): void }
  }
  '@nats-io/transport-node': { connect(options: object): Promise<Closable> }
  '@nats-io/jetstream': {
    jetstreamManager(
      connection: Closable,
    ): Promise<{ consumers: { add(stream: string, config: object): Promise<void> } }>
    jetstream(connection: Closable): {
      publish(subject: string, data: string): Promise<unknown>
      consumers: { get(stream: string, name: string): Promise<NatsConsumer> }
    }
  }
}

interface NatsConsumer {
  consume(): Promise<AsyncIterable<{ ack(): void; ackAck(): Promise<unknown> }> & { stop(): void }>
}

const JOB = { text: 'x'.repeat(100 - '{"text":""}'.length) }
const RESULT = { isSent: true }
const SENDS_PER_FILL = 500
/** The pause after which a queue counts as idle. */
const IDLE_MS = 20

function fail(error: unknown): never {
  console.error(error)
  process.exit(1)
}

function load<Name extends keyof Packages>(name: Name): Promise<Packages[Name]> {
  return import(Bun.resolveSync(name, process.argv[2]))
}

async function connectNaru(spec: LoadSpec, cleanup: AsyncDisposableStack): Promise<Driver> {
  const { topic, queue } = spec
  const naru = (await import(spec.client!)) as typeof Client
  const brokers = `http://${HOST}:${spec.targets[0].port}`
  if (spec.runsAhead) return connectJobQueue(naru, brokers, `${topic}-jobs`, cleanup)
  const producer = cleanup.adopt(new naru.Producer({ brokers }), (one) => one.close())
  const post = async (): Promise<unknown> => {
    const init = { method: 'POST', headers: { 'content-type': 'application/json' } }
    const body = JSON.stringify([{ value: JOB }])
    const response = await fetch(`${brokers}/v1/topics/${topic}/records`, { ...init, body })
    return response.ok ? response.json() : fail(await response.text())
  }
  return {
    send: spec.usesFetch ? post : () => producer.send(topic, { value: JOB }),
    async work(handle, onCompleted) {
      await new naru.Admin({ brokers }).putQueue(topic, queue, {})
      const worker = new naru.Worker({ brokers, topic, queue, onCompleted, onFailed: fail })
      worker.run(handle).catch(fail)
      cleanup.defer(() => worker.close())
    },
  }
}

async function connectJobQueue(
  naru: typeof Client,
  brokers: string,
  name: string,
  cleanup: AsyncDisposableStack,
): Promise<Driver> {
  cleanup.defer(async () => {
    const response = await fetch(`${brokers}/v1/queues/${name}?topics=true`, { method: 'DELETE' })
    if (!response.ok) fail(await response.text())
  })
  const queue = cleanup.adopt(new naru.JobQueue(name, { brokers }), (one) => one.close())
  await queue.configure({})
  return {
    send: () => queue.add(JOB),
    async work(handle, onCompleted) {
      await queue.work(returningResult(handle), { onCompleted, onFailed: fail })
    },
  }
}

function returningResult(handle: () => void): () => Promise<unknown> {
  return async () => {
    handle()
    return RESULT
  }
}

async function connectBullMq({ topic, targets }: LoadSpec, cleanup: AsyncDisposableStack): Promise<Driver> {
  const { Queue, Worker } = await load('bullmq')
  const connection = { host: HOST, port: targets[0].port }
  const queue = cleanup.adopt(new Queue(topic, { connection }), (one) => one.close())
  return {
    send: () => queue.add('job', JOB),
    work(handle, onCompleted) {
      const worker = new Worker(topic, returningResult(handle), { connection })
      worker.on('completed', onCompleted)
      worker.on('error', fail)
      cleanup.defer(async () => {
        await worker.close()
      })
    },
  }
}

async function connectNats({ topic, targets, runsAhead }: LoadSpec, cleanup: AsyncDisposableStack): Promise<Driver> {
  const [transport, streams] = [await load('@nats-io/transport-node'), await load('@nats-io/jetstream')]
  const connection = cleanup.adopt(await transport.connect({ servers: `${HOST}:${targets[0].port}` }), (one) =>
    one.close(),
  )
  const client = streams.jetstream(connection)
  return {
    send: () => client.publish(topic, JSON.stringify(JOB)),
    async work(handle, onCompleted) {
      const manager = await streams.jetstreamManager(connection)
      await manager.consumers.add(topic, { durable_name: 'jobs', ack_policy: 'explicit' })
      const messages = await (await client.consumers.get(topic, 'jobs')).consume()
      let isStopping = false
      const running = (async () => {
        for await (const message of messages) {
          handle()
          if (runsAhead) message.ack()
          else await message.ackAck()
          onCompleted()
          if (isStopping) break
        }
      })().catch(fail)
      cleanup.defer(() => {
        isStopping = true
        messages.stop()
        return running
      })
    },
  }
}

function prepareAwaitedSends(driver: Driver): Phase {
  return async (deadline) => {
    let records = 0
    for (; performance.now() < deadline; records++) await driver.send()
    return { records }
  }
}

/** Sends at independent random times, as many unrelated callers do. */
function prepareRandomSends(driver: Driver, { ratePerS }: LoadSpec): Phase {
  return async (deadline) => {
    const sends = []
    for (let dueAt = performance.now(); dueAt < deadline; dueAt -= (1_000 * Math.log(1 - Math.random())) / ratePerS) {
      if (dueAt > performance.now()) await Bun.sleep(dueAt - performance.now())
      sends.push(driver.send().catch(fail))
    }
    return { records: (await Promise.all(sends)).length }
  }
}

async function prepareFullQueue(driver: Driver, { records }: LoadSpec): Promise<Phase> {
  for (let added = 0; added < records; added += SENDS_PER_FILL)
    await Promise.all(Array.from({ length: SENDS_PER_FILL }, () => driver.send()))
  let completed = 0
  await driver.work(
    () => {},
    () => {
      completed++
    },
  )
  while (completed === 0) await Bun.sleep(2)
  return async (deadline) => {
    const before = completed
    while (completed < records && performance.now() < deadline) await Bun.sleep(2)
    return { records: completed - before }
  }
}

async function prepareIdleQueue(driver: Driver): Promise<Phase> {
  let started = Promise.withResolvers<number>()
  await driver.work(
    () => started.resolve(performance.now()),
    () => {},
  )
  const timeJob = async (): Promise<number> => {
    await Bun.sleep(IDLE_MS)
    started = Promise.withResolvers()
    const sentAt = performance.now()
    await driver.send()
    return (await started.promise) - sentAt
  }
  await timeJob()
  return async (deadline) => {
    const times: number[] = []
    while (performance.now() < deadline) times.push(await timeJob())
    return { records: times.length, p50Ms: times.toSorted((a, b) => a - b)[times.length >> 1] }
  }
}

const DRIVERS = { naru: connectNaru, redis: connectBullMq, nats: connectNats }
const WORKLOADS = {
  'awaited-sends': prepareAwaitedSends,
  'random-sends': prepareRandomSends,
  'full-queue': prepareFullQueue,
  'idle-queue': prepareIdleQueue,
}

async function measure(spec: LoadSpec): Promise<Partial<LoadResult>> {
  await using cleanup = new AsyncDisposableStack()
  const driver = await DRIVERS[spec.system as keyof typeof DRIVERS](spec, cleanup)
  const phase = await WORKLOADS[spec.workload as keyof typeof WORKLOADS](driver, spec)
  await phase(performance.now() + spec.warmupSeconds * 1_000)
  console.log('measuring')
  const startedAt = performance.now()
  const result = await phase(startedAt + spec.seconds * 1_000)
  return { ...result, seconds: (performance.now() - startedAt) / 1_000 }
}

for await (const line of console)
  if (line !== '') console.log(JSON.stringify(await measure(JSON.parse(line) as LoadSpec)))
