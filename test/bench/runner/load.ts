// Runs one workload in a child process: the Go load generator, or ../compare-client.ts for the JavaScript clients.

import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { Readable } from 'node:stream'
import type { Deployment } from './deployment.ts'
import type { ToolPaths } from './install.ts'
import { track } from './processes.ts'
import type { Protocol } from './systems.ts'

const LOAD_TIMEOUT_MS = 150_000
const CLIENT_SCRIPT = join(import.meta.dir, '../compare-client.ts')

export type Workload =
  | 'create-topic'
  | 'delete-topic'
  | 'single'
  | 'single-jobs'
  | 'batches'
  | 'consume'
  | 'trickle'
  | 'groups'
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
  /** The leader of each partition. For `failover`, the leader is followed by the other servers. */
  readonly targets: readonly { readonly port: number; readonly partition: number }[]
  readonly partitions: number
  readonly replicas: number
  readonly isSynced: boolean
  /** Whether the topic is a key-value store. */
  readonly hasKeys: boolean
  /** Whether `single` uses Naru's WebSocket API instead of HTTP. */
  readonly usesWebSocket: boolean
  /** Whether Naru's `Consumer` returns bytes instead of strings. */
  readonly returnsBytes: boolean
  /** Whether `batches` are compressed: with snappy by a Kafka client, and with zstd by Naru's. */
  readonly isCompressed: boolean
  readonly batchBytes: number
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

/**
 * Runs a workload and returns its result. Calls `onMeasuring` when the warm-up ends, and then closes the child's
 * standard input.
 */
export async function runLoad(
  tools: ToolPaths,
  deployment: Deployment,
  spec: LoadSpec,
  onMeasuring?: () => Promise<void> | void,
): Promise<LoadResult> {
  const usesJavaScript =
    (spec.workload === 'jobs' && spec.system !== 'nats') ||
    (spec.system === 'naru' && ['batches', 'consume'].includes(spec.workload))
  const command = usesJavaScript
    ? [process.execPath, CLIENT_SCRIPT, JSON.stringify(spec), tools.npmPrefix]
    : [tools.loadGenerator, JSON.stringify(spec)]
  const child = track(Bun.spawn(command, { stdin: 'pipe', stderr: 'pipe', timeout: LOAD_TIMEOUT_MS }))
  const stderr = child.stderr.text()
  try {
    let cpuSecondsBefore = 0
    for await (const line of createInterface({ input: Readable.from(child.stdout) })) {
      if (line !== 'measuring') {
        return { ...(JSON.parse(line) as LoadResult), serverCpuSeconds: deployment.cpuSeconds - cpuSecondsBefore }
      }
      await onMeasuring?.()
      cpuSecondsBefore = deployment.cpuSeconds
      await child.stdin.end()
    }
    throw new Error(`The ${spec.workload} workload ended without a result: ${(await stderr).slice(-1_000)}`)
  } finally {
    child.kill('SIGKILL')
    await child.exited
  }
}
