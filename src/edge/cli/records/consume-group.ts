// `naru consume TOPIC --group G`: joins a consumer group and prints the records of its assigned partitions.
//
// Each poll commits the previous poll's records, but only after the reader of standard output has read them, so records
// lost in the pipe are redelivered. On SIGINT, on completion or when the reader exits, the command commits the records
// that were read and leaves the group, so that its partitions are reassigned immediately.
//
// A poll requests about as many records as the reader consumes in a second, so that commits keep up with a slow reader.

import { type OutputPipeStatus, inspectOutputPipe } from '../../host/index.ts'
import {
  CommandError,
  tryPrintInBackground,
  onStdoutClosed,
  escapeRecordsForTerminal,
  warn,
  warnIfBlockedByTransaction,
} from '../output.ts'
import { Problem, readCursor } from '../../wire/index.ts'
import { BrokerResponseError, type ApiClient } from '../api-client.ts'

export interface GroupConsumeOptions {
  topic: string
  group: string
  member: string
  from: string | undefined
  tags: string | undefined
  format: string
  isolation: string
  /** Whether to keep polling after reaching the end of the topic. */
  follow: boolean
  limit: number
}

/**
 * Long-poll durations. `FOLLOW_WAIT` applies with `--follow`. `REBALANCE_WAIT` applies without `--follow`, while other
 * members still have to release partitions to this one.
 */
const FOLLOW_WAIT = '30s'
const REBALANCE_WAIT = '1s'
const POLL_RECORDS_MAX = 1_000
/** The time that the reader should need for the records of one poll. */
const POLL_READ_MS = 1_000
/** A reader that needs less time for a poll is fast. Its polls grow so that they end after 10, 100 and 1,000 records. */
const FAST_READ_MS = 250
const POLL_GROWTH = 10
const KEEP_ALIVE_INTERVAL_MS = 2_000
const RETRY_INTERVAL_MS = 250
/**
 * Initial interval at which the command checks whether the reader has drained the pipe. Correctness does not depend on
 * this value.
 */
const PIPE_CHECK_INTERVAL_MS = 1
const PIPE_CHECK_INTERVAL_MS_MAX = 50
const LINE_FEED = 10
const STANDARD_OUTPUT = 1

export async function consumeAsMember(remote: ApiClient, options: GroupConsumeOptions): Promise<void> {
  const interruption = new AbortController()
  const interrupt = (): void => interruption.abort()
  process.on('SIGINT', interrupt)
  process.on('SIGTERM', interrupt)
  const unwatch = onStdoutClosed(interrupt)
  const member = new ConsumingMember(remote, options, interruption.signal)
  try {
    await member.consume()
  } catch (error) {
    if (!interruption.signal.aborted) throw error
  } finally {
    unwatch()
    await member.leave()
    process.off('SIGINT', interrupt)
    process.off('SIGTERM', interrupt)
  }
}

/** A group membership from join to leave. Rejoins if the group removes the member. */
class ConsumingMember {
  readonly #remote: ApiClient
  readonly #options: GroupConsumeOptions
  readonly #signal: AbortSignal
  readonly #path: string
  /** The output pipe, or null if standard output is a file or terminal, in which case written records count as read. */
  readonly #pipe: OutputPipeStatus | null = inspectOutputPipe(STANDARD_OUTPUT)
  /**
   * The cursor after the last record that the reader of standard output has consumed. The consumed records may not be
   * committed yet. Empty if there is nothing to commit.
   */
  #cursor = ''
  /**
   * Generation of the poll that returned the cursor. The broker rejects a commit from an older generation if partitions
   * have been reassigned since.
   */
  #generation = ''
  #isMember = false
  /**
   * True if the last poll was empty. Without `follow`, the next poll then waits briefly for other members to release
   * partitions.
   */
  #isSettling = false
  /** True once the user has been warned that the broker is unavailable. */
  #isBrokerUnavailable = false
  /** The number of records to request. It starts low for a pipe, because the speed of its reader is not known yet. */
  #pollRecords = this.#pipe === null ? POLL_RECORDS_MAX : POLL_GROWTH
  #printedRecords = 0

  constructor(remote: ApiClient, options: GroupConsumeOptions, signal: AbortSignal) {
    this.#remote = remote
    this.#options = options
    this.#signal = signal
    this.#path = `/v1/groups/${encodeURIComponent(options.group)}`
  }

  async consume(): Promise<void> {
    await this.#join()
    const closed = await this.#inspectTopic()
    for (let left = this.#options.limit; left > 0 && !this.#signal.aborted;) {
      const polled = await this.#poll(Math.min(left, this.#pollRecords))
      if (polled === null) continue
      const { lines, headers } = polled
      if (!headers.has('naru-cursor'))
        throw new CommandError(
          `the response from ${this.#remote.base} has no Naru-Cursor header, so the group cannot commit its records. ` +
            'Let the proxy pass the response headers that begin with Naru-.',
        )
      this.#isBrokerUnavailable = false
      const startMs = performance.now()
      if (!(await this.#whileAlive(() => this.#deliver(lines)))) return
      const count = countLines(lines)
      this.#resizePoll(count, performance.now() - startMs)
      const hasWaitedInVain = this.#isSettling && count === 0
      this.#isSettling = lines.length === 0
      this.#cursor = headers.get('naru-cursor')!
      // The partitions of a resized topic are assigned in sets, each after the commit of the one before.
      const mayGainPartitions =
        coversOnly(this.#cursor, closed) && (!hasWaitedInVain || this.#generation !== headers.get('naru-generation'))
      this.#generation = headers.get('naru-generation') ?? ''
      left -= count
      const isAtEnd = headers.get('naru-caught-up') === 'true' && headers.get('naru-member-state') === 'stable'
      if (isAtEnd && !mayGainPartitions && !this.#options.follow) return warnIfBlockedByTransaction(headers)
    }
  }

  #resizePoll(count: number, readMs: number): void {
    if (count === 0) return
    this.#printedRecords += count
    const grown = Math.max(Math.min(count * POLL_GROWTH, this.#printedRecords * (POLL_GROWTH - 1)), this.#pollRecords)
    const size = readMs < FAST_READ_MS ? grown : Math.ceil((count * POLL_READ_MS) / readMs)
    this.#pollRecords = Math.min(size, POLL_RECORDS_MAX)
  }

  /**
   * Keeps the member in the group while `write` waits for the reader. It sends heartbeats, or an empty commit if the
   * reader has made progress. The next poll reports any error.
   */
  async #whileAlive<Result>(write: () => Promise<Result>): Promise<Result> {
    let lastUnreadBytes: number | undefined
    const keepAlive = (): void => {
      const unreadBytes = this.#pipe?.unreadBytes
      const request =
        unreadBytes === lastUnreadBytes
          ? this.#remote.call('POST', `${this.#memberPath()}/heartbeat`)
          : this.#remote.call('PUT', `${this.#path}/offsets`, { member: this.#options.member, offsets: [] })
      lastUnreadBytes = unreadBytes
      request.catch(() => {})
    }
    const timer = setInterval(keepAlive, KEEP_ALIVE_INTERVAL_MS)
    try {
      return await write()
    } finally {
      clearInterval(timer)
    }
  }

  /** Warns about a missing topic, which a group accepts. Returns the partitions that accept no more records. */
  async #inspectTopic(): Promise<number[]> {
    const { topic } = this.#options
    const view = await this.#remote
      .call<{ partitions: { partition: number; state: string }[] }>('GET', `/v1/topics/${encodeURIComponent(topic)}`)
      .catch((error: unknown) => {
        if (error instanceof BrokerResponseError && error.code === 'unknown-topic')
          warn(`topic "${topic}" does not exist`)
      })
    return view?.partitions.filter(({ state }) => state !== 'active').map(({ partition }) => partition) ?? []
  }

  /**
   * Writes the lines and returns true if the process that reads the pipe consumed them. A program such as `head` may
   * read a whole block, use only its first lines and exit. The last line is therefore written separately, after the
   * pipe has been drained. If the program reads that line too, it has consumed all earlier ones.
   */
  async #deliver(lines: Uint8Array): Promise<boolean> {
    const lastAt = this.#pipe === null ? 0 : lines.lastIndexOf(LINE_FEED, lines.length - 2) + 1
    return (await this.#writeAndAwaitRead(lines.subarray(0, lastAt))) && this.#writeAndAwaitRead(lines.subarray(lastAt))
  }

  /**
   * Writes the lines and, if the output is a pipe, waits until they are read. Returns false if the reader exits or the
   * command is interrupted first.
   */
  async #writeAndAwaitRead(lines: Uint8Array): Promise<boolean> {
    if (lines.length === 0) return true
    if (!(await tryPrintInBackground(escapeRecordsForTerminal(lines)))) return false
    for (let delayMs = PIPE_CHECK_INTERVAL_MS; this.#pipe !== null && this.#pipe.unreadBytes > 0; delayMs *= 2) {
      // The process that reads the pipe may have read the remaining bytes just before it exited, so check the unread
      // count again.
      if (this.#pipe.isReaderGone) return this.#pipe.unreadBytes === 0
      if (this.#signal.aborted) return false
      await Bun.sleep(Math.min(delayMs, PIPE_CHECK_INTERVAL_MS_MAX))
    }
    return true
  }

  /** Commits the records that the reader of standard output has consumed, and then leaves the group. */
  async leave(): Promise<void> {
    if (!this.#isMember) return
    this.#isMember = false
    const { member } = this.#options
    const commit = { cursor: this.#cursor, member, generation: Number(this.#generation) }
    try {
      if (commit.cursor !== '') await this.#remote.call('PUT', `${this.#path}/offsets`, commit)
    } catch (error) {
      // If the partition is no longer held, an interrupted poll has already committed the cursor and released it.
      if (error instanceof BrokerResponseError && error.code === 'not-held') return
      if (!isRemoved(error)) throw error
      warn(`the last records may not be committed: ${error.message}`)
    } finally {
      await unlessRemoved(this.#remote.call('DELETE', this.#memberPath()))
    }
  }

  async #join(): Promise<void> {
    const { topic, from, tags } = this.#options
    await this.#remote.call('PUT', this.#memberPath(), {
      topics: [topic],
      ...(from === undefined ? null : { [from.startsWith('@') ? 'startAt' : 'from']: from }),
      ...(tags === undefined ? null : { tags: tags.split(',') }),
    })
    this.#isMember = true
  }

  /**
   * Polls for records. Returns null if the caller should retry, because the member had to rejoin or the broker was
   * unavailable.
   */
  async #poll(limit: number): Promise<{ lines: Uint8Array; headers: Headers } | null> {
    const query = new URLSearchParams({ limit: String(limit), commit: this.#cursor })
    if (this.#options.follow) query.set('wait', FOLLOW_WAIT)
    else if (this.#isSettling) query.set('wait', REBALANCE_WAIT)
    if (this.#options.format === 'record') query.set('format', 'record')
    if (this.#options.isolation === 'uncommitted') query.set('isolation', 'uncommitted')
    try {
      const response = await this.#remote.send(`${this.#memberPath()}/poll?${query}`, {
        method: 'POST',
        headers: { accept: 'application/x-ndjson' },
        signal: this.#signal,
      })
      return { lines: new Uint8Array(await response.arrayBuffer()), headers: response.headers }
    } catch (error) {
      if (this.#signal.aborted) throw error
      if (!isRemoved(error)) return this.#waitOrThrow(error)
      warn(`joining the group again: ${error.message}`)
      this.#cursor = ''
      this.#isSettling = false
      await this.#join()
      return null
    }
  }

  /**
   * With `follow`, waits before a retry if the broker is unreachable or the error is retryable. Otherwise rethrows the
   * error.
   */
  async #waitOrThrow(error: unknown): Promise<null> {
    // The end of a secret also ends a forwarded poll, whose outcome is then unknown. A poll is safe to repeat.
    const isFinal =
      error instanceof BrokerResponseError &&
      !error.isRetryable &&
      !(error.code.startsWith('token-') && this.#remote.keySource?.renew() === true)
    if (!this.#options.follow || isFinal) throw error
    if (!this.#isBrokerUnavailable) process.stderr.write('naru: the broker is unavailable; retrying\n')
    this.#isBrokerUnavailable = true
    await Bun.sleep(RETRY_INTERVAL_MS)
    return null
  }

  #memberPath(): string {
    return `${this.#path}/members/${encodeURIComponent(this.#options.member)}`
  }
}

function isRemoved(error: unknown): error is BrokerResponseError {
  return error instanceof BrokerResponseError && (error.code === 'fenced' || error.code === 'unknown-member')
}

async function unlessRemoved(call: Promise<unknown>): Promise<void> {
  try {
    await call
  } catch (error) {
    if (!isRemoved(error)) throw error
  }
}

/** Counts records by counting line feeds, since every record ends with one. */
function countLines(lines: Uint8Array): number {
  let count = 0
  for (let at = lines.indexOf(LINE_FEED); at >= 0; at = lines.indexOf(LINE_FEED, at + 1)) count++
  return count
}

function coversOnly(cursor: string, partitions: readonly number[]): boolean {
  const entries = readCursor(cursor)
  return !(entries instanceof Problem) && entries.every(({ partition }) => partitions.includes(partition))
}
