// Helpers shared by the commands that copy a backup: retries, concurrency and the progress bar.

import { isInternalName } from '../../../core/base/index.ts'
import { BrokerResponseError } from '../api-client.ts'
import { CommandError, EXIT_CODES, formatBytes, formatTransferRate, ProgressDisplay } from '../output.ts'
import type { Manifest } from './manifest.ts'

/** Number of partitions or files that are copied at the same time. Each needs memory for one data file. */
const CONCURRENCY = 4
/** How long a request is retried, which is enough for a failover or a broker restart. */
const RETRY_MS = 60_000
const RETRY_DELAY_MS_MIN = 50
const RETRY_DELAY_MS_MAX = 2_000
const BAR_CHARS = 24
/**
 * Number of bytes to transfer between two forced garbage collections. Without them, the runtime would let hundreds of
 * megabytes of buffers accumulate.
 */
const COLLECTION_INTERVAL_BYTES = 64 * 1024 * 1024

/** The timeout of one request if `--timeout` is not given. */
export const DEFAULT_TIMEOUT_MS = 60_000

/** Retries an idempotent request for up to a minute if the broker is unreachable or reports a transient error. */
export async function withRetries<Result>(request: () => Promise<Result>): Promise<Result> {
  const deadlineMs = performance.now() + RETRY_MS
  for (let delayMs = RETRY_DELAY_MS_MIN; ; delayMs = Math.min(2 * delayMs, RETRY_DELAY_MS_MAX)) {
    try {
      return await request()
    } catch (error) {
      if (!isTransient(error) || performance.now() > deadlineMs) throw error
    }
    await Bun.sleep(delayMs)
  }
}

/** Runs the first request of a command. Fails at once if no broker is reachable, and otherwise retries as usual. */
export function withRetriesIfReachable<Result>(request: () => Promise<Result>): Promise<Result> {
  return request().catch((error: unknown) => {
    if (error instanceof BrokerResponseError && isTransient(error)) return withRetries(request)
    throw error
  })
}

function isTransient(error: unknown): boolean {
  // A proxy returns 502, without a problem code, while its broker is down.
  if (error instanceof BrokerResponseError && error.code === '' && error.message.includes('status 502')) return true
  return error instanceof CommandError && error.exitCode === EXIT_CODES.tryAgain
}

/**
 * Runs `run` for a few items at a time. After an error, it aborts the signal, starts no further items, and rejects once
 * the running ones have ended.
 */
export async function forEachConcurrently<Item>(
  items: readonly Item[],
  run: (item: Item, signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const failure = new AbortController()
  const { signal } = failure
  let next = 0
  const work = async (): Promise<void> => {
    while (next < items.length && !signal.aborted) {
      await run(items[next++], signal).catch((error: unknown) => failure.abort(error))
    }
  }
  await Promise.all(Array.from({ length: CONCURRENCY }, work))
  signal.throwIfAborted()
}

export class TransferProgress {
  readonly #label: string
  readonly #display = new ProgressDisplay()
  readonly #startedAtMs = performance.now()
  readonly #totalBytes: number
  #doneBytes = 0
  #transferredBytes = 0
  #collectedAtBytes = 0

  constructor(label: string, totalBytes: number) {
    this.#label = label
    this.#totalBytes = totalBytes
  }

  /** Counts bytes as done even though they did not have to be transferred. */
  skip(bytes: number): void {
    this.#doneBytes += bytes
  }

  add(bytes: number): void {
    this.#doneBytes += bytes
    this.#transferredBytes += bytes
    if (this.#transferredBytes - this.#collectedAtBytes >= COLLECTION_INTERVAL_BYTES) {
      this.#collectedAtBytes = this.#transferredBytes
      Bun.gc(true)
    }
    this.#display.show(() => {
      // The total size is only an estimate when taking a backup, so the bytes already done can exceed it.
      const totalBytes = Math.max(this.#totalBytes, this.#doneBytes, 1)
      const bar = '#'.repeat(Math.floor((BAR_CHARS * this.#doneBytes) / totalBytes)).padEnd(BAR_CHARS, '.')
      const bytesPerS = (1_000 * this.#transferredBytes) / (performance.now() - this.#startedAtMs)
      const amount = `${formatBytes(this.#doneBytes)} of ${formatBytes(totalBytes)}`
      return `${this.#label} [${bar}] ${amount}, ${formatTransferRate(bytesPerS, totalBytes - this.#doneBytes)}`
    })
  }

  end(): void {
    this.#display.end()
  }
}

export interface BackupSummary {
  readonly id: string
  readonly clusterId: string
  readonly createdAt: string
  /** The number of topics, excluding internal topics. */
  readonly topics: number
  /** The number of records in the data files of these topics. */
  readonly records: number
  readonly files: number
  readonly bytes: number
}

export function summarizeBackup({ id, clusterId, createdAt, topics, partitions }: Manifest): BackupSummary {
  const topicIds = new Set(topics.filter(({ name }) => !isInternalName(name)).map((topic) => topic.id))
  const totals = { records: 0, files: 0, bytes: 0 }
  for (const { topicId, files } of partitions) {
    for (const { records, bytes } of files) {
      if (topicIds.has(topicId)) totals.records += records
      totals.files++
      totals.bytes += bytes
    }
  }
  return { id, clusterId, createdAt: new Date(createdAt).toISOString(), topics: topicIds.size, ...totals }
}
