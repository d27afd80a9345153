// Measures BullMQ's good jobs before and after many jobs have failed. Like Naru, Redis syncs before it responds.

import { startRedis } from './redis.ts'

/** The parts of BullMQ that this benchmark uses. The package is not a dependency of the project. */
interface BullMq {
  Queue: new (
    name: string,
    options: object,
  ) => {
    addBulk(jobs: object[]): Promise<unknown>
    getJobCounts(): Promise<Record<string, number>>
    close(): Promise<void>
  }
  Worker: new (
    name: string,
    processor: (job: { name: string }) => Promise<void>,
    options: object,
  ) => {
    on(event: string, listener: (argument: unknown) => void): void
    close(): Promise<void>
  }
}

/** Naru's queue holds no stack traces either. */
const JOB_OPTIONS = {
  good: { removeOnComplete: true },
  retrying: { attempts: 5, backoff: 86_400_000, stackTraceLimit: 0 },
  dead: { stackTraceLimit: 0 },
}
const CONCURRENCY = 100
const JOBS_PER_BULK = 1_000
const MEASURED_JOBS_MAX = 20_000

async function handle({ name }: { name: string }): Promise<void> {
  if (name !== 'good') throw new Error('connection refused')
}

export async function measureBullMqFailures(npmPrefix: string, folder: string, jobs: number): Promise<void> {
  const { Queue, Worker } = (await import(Bun.resolveSync('bullmq', npmPrefix))) as BullMq
  const redis = await startRedis(folder)
  if (redis === null) throw new Error('redis-server is not installed')
  const connection = { host: '127.0.0.1', port: redis.port }
  const queue = new Queue('failing', { connection })
  const client = new Bun.RedisClient(`redis://127.0.0.1:${redis.port}`)
  const usedBytes = async (): Promise<number> =>
    Number(/used_memory:(\d+)/.exec(String(await client.send('INFO', ['memory'])))?.[1])

  /** Adds jobs of each kind in turn, runs them once, and returns their rate. */
  const run = async (count: number, kinds: readonly (keyof typeof JOB_OPTIONS)[]): Promise<number> => {
    for (let at = 0; at < count; at += JOBS_PER_BULK) {
      const names = Array.from(
        { length: Math.min(JOBS_PER_BULK, count - at) },
        (_, i) => kinds[(at + i) % kinds.length],
      )
      await queue.addBulk(names.map((name, i) => ({ name, data: at + i, opts: JOB_OPTIONS[name] })))
    }
    const startMs = performance.now()
    const worker = new Worker('failing', handle, { connection, concurrency: CONCURRENCY })
    let left = count
    await new Promise<void>((resolve, reject) => {
      worker.on('error', reject)
      for (const event of ['completed', 'failed']) worker.on(event, () => --left === 0 && resolve())
    })
    const perS = Math.round((count * 1_000) / (performance.now() - startMs))
    await worker.close()
    return perS
  }
  const measureGoodJobs = (): Promise<number> => run(Math.min(jobs, MEASURED_JOBS_MAX), ['good'])

  try {
    await measureGoodJobs()
    const empty = await measureGoodJobs()
    const bytesBefore = await usedBytes()
    await run(3 * jobs, ['good', 'retrying', 'dead'])
    const behind = await measureGoodJobs()
    console.log(`BullMQ: ${JSON.stringify(await queue.getJobCounts())}`)
    console.log(`BullMQ: ${empty} jobs/s when empty, ${behind} behind them (${(behind / empty).toFixed(2)})`)
    console.log(`BullMQ: ${Math.round(((await usedBytes()) - bytesBefore) / 2 / jobs)} bytes of Redis memory per job`)
  } finally {
    client.close()
    await queue.close()
    await redis.stop()
  }
}
