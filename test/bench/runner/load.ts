// Runs one workload in a child process: the Go load generator, or a script for the JavaScript clients.

import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { Readable } from 'node:stream'
import type { Deployment } from './deployment.ts'
import type { ToolPaths } from './install.ts'
import { track } from './processes.ts'
import type { Protocol } from './systems.ts'

/** A workload is killed if it exceeds its duration by this much. */
const OVERRUN_SECONDS_MAX = 60
/** Servers and clients are already warm, so a round only needs to open its connections. */
const ROUND_WARMUP_SECONDS_MAX = 0.2
const CLIENT_SCRIPT = join(import.meta.dir, '../compare-client.ts')
const DEFAULTS_SCRIPT = join(import.meta.dir, '../defaults-client.ts')
const DEFAULTS_WORKLOADS = ['awaited-sends', 'random-sends', 'full-queue', 'idle-queue'] as const

export type Workload =
  | (typeof DEFAULTS_WORKLOADS)[number]
  | 'create-topic'
  | 'delete-topic'
  | 'single'
  | 'single-jobs'
  | 'batches'
  | 'consume'
  | 'trickle'
  | 'groups'
  | 'readers'
  | 'committed-pages'
  | 'jobs'
  | 'latency'
  | 'first-write'
  | 'failover'
  | 'key-fill'
  | 'key-writes'
  | 'key-reads'

export interface LoadSpec {
  readonly system: Protocol
  readonly workload: Workload
  readonly topic: string
  /** The name of Naru's queue. */
  readonly queue: string
  /** The leader of each partition. For `failover`, the leader is followed by the other servers. */
  readonly targets: readonly { readonly port: number; readonly partition: number }[]
  readonly partitions: number
  readonly replicas: number
  readonly isSynced: boolean
  /** Whether the topic is a key-value store. */
  readonly hasKeys: boolean
  /** Whether `single` uses Naru's WebSocket API instead of HTTP. */
  readonly usesWebSocket: boolean
  /** Whether `awaited-sends` uses plain `fetch` instead of Naru's client. */
  readonly usesFetch?: boolean
  /** Whether `full-queue` uses a worker that does not wait for each acknowledgement: `JobQueue`, or `ack()` in NATS. */
  readonly runsAhead?: boolean
  /** Whether Naru's `Consumer` returns bytes instead of strings. */
  readonly returnsBytes: boolean
  /** Whether `batches` are compressed: with snappy by a Kafka client, and with zstd by Naru's. */
  readonly isCompressed: boolean
  readonly batchBytes: number
  /** The headers that a Kafka client adds to each record of `batches`: a schema id, or a trace context. */
  readonly headers?: 'binary' | 'text'
  /** The entry file of Naru's client. */
  readonly client: string | undefined
  readonly seconds: number
  readonly warmupSeconds: number
  readonly recordBytes: number
  /** The limit for `batches`, the size of the topic for `consume`, the length of the queue for `jobs`, or the number of keys. */
  readonly records: number
  /** The number of connections, or of jobs that run at a time. */
  readonly concurrency: number
  readonly ratePerS: number
}

/** The result of a workload. A field that does not apply to the workload is zero or missing. */
export interface LoadResult {
  readonly records: number
  readonly seconds: number
  readonly p50Ms: number
  readonly p99Ms: number
  /** The size of the requests and responses of the consumer in `trickle`. */
  readonly consumerBytes: number
  readonly gapMs: number
  readonly leaders: readonly number[]
  readonly serverCpuSeconds: number
}

/** `warmupSeconds` is zero in the steps of a warm-up, and only there. */
export type Timing = Pick<LoadSpec, 'seconds' | 'warmupSeconds'>

export function timingOf(seconds: number): Timing {
  return { seconds, warmupSeconds: Math.min(seconds / 4, ROUND_WARMUP_SECONDS_MAX) }
}

interface LoadProcess {
  readonly child: Bun.Subprocess<'pipe', 'pipe', 'pipe'>
  readonly lines: AsyncIterator<string, undefined>
  readonly stderr: Promise<string>
}

/** The JavaScript clients that wait for their next round. They keep running, so that their code stays compiled. */
const idleClients = new Map<string, LoadProcess>()

export function stopClients(): void {
  for (const { child } of idleClients.values()) child.kill('SIGKILL')
  idleClients.clear()
}

/**
 * Runs a workload and returns its result. Calls `onMeasuring` when the warm-up ends, and then closes the standard input
 * of the load generator.
 */
export async function runLoad(
  tools: ToolPaths,
  deployment: Deployment,
  spec: LoadSpec,
  onMeasuring?: () => Promise<void> | void,
): Promise<LoadResult> {
  const usesDefaults = DEFAULTS_WORKLOADS.some((workload) => workload === spec.workload)
  const usesJavaScript =
    usesDefaults ||
    (spec.workload === 'jobs' && spec.system !== 'nats') ||
    (spec.system === 'naru' && ['batches', 'consume'].includes(spec.workload))
  if (usesJavaScript) {
    const [script, load] = usesDefaults ? [DEFAULTS_SCRIPT, 'defaults'] : [CLIENT_SCRIPT, spec.workload]
    const key = [deployment.system.name, load, spec.returnsBytes, spec.runsAhead].join()
    const client = idleClients.get(key) ?? spawnLoad([process.execPath, script, tools.npmPrefix])
    idleClients.delete(key)
    await client.child.stdin.write(`${JSON.stringify(spec)}\n`)
    const result = await readResult(client, deployment, spec, onMeasuring)
    idleClients.set(key, client)
    return result
  }
  const generator = spawnLoad([tools.loadGenerator, JSON.stringify(spec)])
  await using child = generator.child
  return await readResult(generator, deployment, spec, async () => {
    await onMeasuring?.()
    await child.stdin.end()
  })
}

function spawnLoad(command: string[]): LoadProcess {
  const child = track(Bun.spawn(command, { stdin: 'pipe', stderr: 'pipe' }))
  const lines = createInterface({ input: Readable.from(child.stdout) })[Symbol.asyncIterator]()
  return { child, lines, stderr: child.stderr.text() }
}

async function readResult(
  { child, lines, stderr }: LoadProcess,
  deployment: Deployment,
  { workload, seconds }: LoadSpec,
  onMeasuring?: () => Promise<void> | void,
): Promise<LoadResult> {
  let failure = 'ended without a result'
  using _ = setTimeout(
    () => {
      failure = 'timed out'
      child.kill('SIGKILL')
    },
    1_000 * (seconds + OVERRUN_SECONDS_MAX),
  )
  const readLine = async (): Promise<string> => {
    const { value } = await lines.next()
    if (value === undefined) throw new Error(`The ${workload} workload ${failure}: ${(await stderr).slice(-1_000)}`)
    return value
  }
  await readLine()
  await onMeasuring?.()
  const cpuSecondsBefore = deployment.cpuSeconds
  const result = JSON.parse(await readLine()) as LoadResult
  return { ...result, serverCpuSeconds: deployment.cpuSeconds - cpuSecondsBefore }
}
