// Runs the workloads of `scripts/compare` that use a JavaScript client: Naru's own, or BullMQ. Its argument is the npm
// prefix that contains BullMQ. Each line of its input is a LoadSpec as JSON, and its output has the format of the Go load
// generator.

import type * as Client from '../../src/client/index.ts'
import type { LoadSpec } from './runner/load.ts'
import { HOST } from './runner/systems.ts'

/** Runs a workload until `deadline` or until it has handled `limit` records, and returns the number of records. */
type Phase = (deadline: number, limit: number) => Promise<number>

/** The parts of BullMQ that this script uses. The package is not a dependency of the project. */
interface BullMq {
  Queue: new (name: string, options: object) => { addBulk(jobs: object[]): Promise<unknown>; close(): Promise<void> }
  Worker: new (
    name: string,
    processor: () => Promise<void>,
    options: object,
  ) => { on(event: string, listener: (argument: unknown) => void): void; close(): Promise<void> }
}

const RECORDS_PER_CLOCK_CHECK = 100
/** Compressed values differ in their first fifth, and do not repeat within a batch. */
const COMPRESSED_VALUE_COUNT = 16_384
const JOBS_PER_BULK = 1_000

/** One measurement. */
interface Round extends LoadSpec {
  readonly naru: typeof Client
  readonly brokers: string
  readonly value: Uint8Array
  readonly job: object
  /** Closes the clients at the end of the round. */
  readonly cleanup: AsyncDisposableStack
}

const randomLetter = (): number => 'a'.charCodeAt(0) + Math.random() * 26

function fail(error: unknown): never {
  console.error(error)
  process.exit(1)
}

function prepareProducer(spec: Round): Phase {
  const { naru, brokers, topic, value, batchBytes, isCompressed } = spec
  const producer = new naru.Producer({
    brokers,
    batchBytes,
    onError: fail,
    ...(isCompressed && { compression: 'zstd' }),
  })
  spec.cleanup.defer(() => producer.close())
  const values = Array.from({ length: isCompressed ? COMPRESSED_VALUE_COUNT : 1 }, () =>
    value.map((letter, i) => (i < value.length / 5 ? randomLetter() : letter)),
  )
  return async (deadline, limit) => {
    let records = 0
    while (records < limit && performance.now() < deadline) {
      for (const end = records + RECORDS_PER_CLOCK_CHECK; records < end; records++) {
        const backpressure = producer.add(topic, {
          value: values[records % values.length],
          partition: records % spec.partitions,
        })
        if (backpressure !== undefined) await backpressure
      }
    }
    await producer.flush()
    return records
  }
}

/** Reads the topic from its start, and starts again with a new consumer whenever it reaches the end. */
async function consume(spec: Round, deadline: number): Promise<number> {
  const { naru, brokers, topic } = spec
  let records = 0
  while (performance.now() < deadline) {
    const end = records + spec.records
    const consumer = new naru.Consumer<Uint8Array | string>({
      brokers,
      topics: topic,
      prefetchRecords: 10_000,
      prefetchBytes: 4 << 20,
      ...(spec.returnsBytes && { valueFormat: 'bytes' }),
    })
    for await (const batch of consumer.batches()) {
      for (const record of batch.records) {
        if (record.value.length !== spec.recordBytes) fail(`Record ${record.offset} has the wrong length`)
        // The runtime creates a substring lazily, so its length alone would hide part of the cost.
        const first = typeof record.value === 'string' ? record.value.charCodeAt(0) : record.value[0]
        if (first === 0) fail(`Record ${record.offset} has the wrong content`)
      }
      records += batch.records.length
      if (records >= end || performance.now() >= deadline) break
    }
  }
  return records
}

async function startNaruWorker(spec: Round, onCompleted: () => void): Promise<void> {
  const { naru, brokers, topic, queue, job, concurrency } = spec
  await new naru.Admin({ brokers }).putQueue(topic, queue, {})
  const producer = new naru.Producer({ brokers, onError: fail })
  for (let added = 0; added < spec.records; added++) await producer.add(topic, { value: job })
  await producer.close()
  const worker = new naru.Worker({ brokers, topic, queue, concurrency, onCompleted, onFailed: fail })
  worker.run(async () => {}).catch(fail)
  spec.cleanup.defer(() => worker.close())
}

async function startBullMqWorker(spec: Round, onCompleted: () => void): Promise<void> {
  const { topic, job, concurrency } = spec
  const bullMq = (await import(Bun.resolveSync('bullmq', process.argv[2]))) as BullMq
  const connection = { host: HOST, port: spec.targets[0].port }
  const queue = new bullMq.Queue(topic, { connection })
  const bulk = Array.from({ length: JOBS_PER_BULK }, () => ({
    name: 'job',
    data: job,
    opts: { removeOnComplete: true },
  }))
  for (let added = 0; added < spec.records; added += JOBS_PER_BULK) await queue.addBulk(bulk)
  await queue.close()
  const worker = new bullMq.Worker(topic, async () => {}, { connection, concurrency })
  worker.on('completed', onCompleted)
  worker.on('error', fail)
  spec.cleanup.defer(() => worker.close())
}

/** Fills a queue and starts a worker. A job counts when the server has confirmed its completion. */
async function prepareWorker(spec: Round): Promise<Phase> {
  let completed = 0
  await (spec.system === 'naru' ? startNaruWorker : startBullMqWorker)(spec, () => {
    completed++
  })
  while (completed === 0) await Bun.sleep(2)
  return async (deadline, limit) => {
    const before = completed
    while (completed < limit && performance.now() < deadline) await Bun.sleep(2)
    return completed - before
  }
}

function prepare(round: Round): Phase | Promise<Phase> {
  if (round.workload === 'consume') return (deadline) => consume(round, deadline)
  return round.workload === 'jobs' ? prepareWorker(round) : prepareProducer(round)
}

async function measure(spec: LoadSpec): Promise<{ records: number; seconds: number }> {
  await using cleanup = new AsyncDisposableStack()
  const naru = (await import(spec.client ?? '../../src/client/index.ts')) as typeof Client
  const value = Uint8Array.from({ length: spec.recordBytes }, randomLetter)
  const job = { text: new TextDecoder().decode(value.subarray('{"text":""}'.length)) }
  const phase = await prepare({ ...spec, naru, brokers: `http://${HOST}:${spec.targets[0].port}`, value, job, cleanup })
  await phase(performance.now() + spec.warmupSeconds * 1_000, spec.records / 2)
  console.log('measuring')
  const startedAt = performance.now()
  const records = await phase(startedAt + spec.seconds * 1_000, spec.records)
  return { records, seconds: (performance.now() - startedAt) / 1_000 }
}

for await (const line of console)
  if (line !== '') console.log(JSON.stringify(await measure(JSON.parse(line) as LoadSpec)))
