// naru consume TOPIC --group G: a member of a group that prints what it is given.
//
// What a poll gave is committed with the next poll, once the reader of standard output has taken it: a record that was lost in the pipe
// comes again. On SIGINT, at its end, and as soon as its reader is gone, the command commits what was taken and leaves the group, so that
// the other members get its partitions at once.

import { type OutputPipe, outputPipe } from '../../host/index.ts'
import { isPrinted, onReaderGone, recordsShown, warnIfHeld } from '../output.ts'
import { Refused, type Remote } from '../remote.ts'

export interface GroupConsumeOptions {
  topic: string
  group: string
  member: string
  from: string | undefined
  tags: string | undefined
  format: string
  isolation: string
  /** Continues after the end of the topic was reached. */
  follow: boolean
  limit: number
}

/** How long a poll waits: for records with `follow`, and otherwise only for partitions that other members have yet to release. */
const WAIT = '30s'
const SETTLE_WAIT = '1s'
const POLL_RECORDS_MAX = 1_000
const AGAIN_MS = 250
/** How often a pipe is asked whether its reader has taken what is in it; nothing depends on how long that is. */
const LOOK_MS = 1
const LOOK_MS_MAX = 50
const LINE_FEED = 10
const STANDARD_OUTPUT = 1

export async function consumeAsMember(remote: Remote, options: GroupConsumeOptions): Promise<void> {
  const interruption = new AbortController()
  const interrupt = (): void => interruption.abort()
  process.on('SIGINT', interrupt)
  process.on('SIGTERM', interrupt)
  const unwatch = onReaderGone(interrupt)
  const member = new Member(remote, options, interruption.signal)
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

/** One membership, from the join to the leave; it joins again when the group has removed it. */
class Member {
  readonly #remote: Remote
  readonly #options: GroupConsumeOptions
  readonly #signal: AbortSignal
  readonly #path: string
  /** Null where standard output is a file or a terminal: what is written there is taken. */
  readonly #pipe: OutputPipe | null = outputPipe(STANDARD_OUTPUT)
  /** The place behind what was taken and is not known to be committed; empty when there is none. */
  #cursor = ''
  /** Of the poll that the cursor is from; a commit of an earlier one is refused when partitions have moved since. */
  #generation = ''
  #isMember = false
  /** The last poll gave nothing: without `follow` the next one waits a little, for partitions that others still hold. */
  #isSettling = false
  /** The user was told that the broker does not answer. */
  #isAway = false

  constructor(remote: Remote, options: GroupConsumeOptions, signal: AbortSignal) {
    this.#remote = remote
    this.#options = options
    this.#signal = signal
    this.#path = `/v1/groups/${encodeURIComponent(options.group)}`
  }

  async consume(): Promise<void> {
    await this.#join()
    for (let left = this.#options.limit; left > 0 && !this.#signal.aborted;) {
      const polled = await this.#poll(Math.min(left, POLL_RECORDS_MAX))
      if (polled === null) continue
      const { lines, headers } = polled
      this.#isAway = false
      if (!(await this.#isTaken(lines))) return
      this.#isSettling = lines.length === 0
      this.#cursor = headers.get('naru-cursor') ?? ''
      this.#generation = headers.get('naru-generation') ?? ''
      left -= countOf(lines)
      const isAtEnd = headers.get('naru-caught-up') === 'true' && headers.get('naru-member-state') === 'stable'
      if (isAtEnd && !this.#options.follow) return warnIfHeld(headers)
    }
  }

  /**
   * Whether the reader took the lines. One that has all it wants (`| head`) reads a block and never comes back, and until it ends its
   * pipe takes more. The last line is therefore written when the lines before it have been read: a reader that reads it too has come
   * back for it, and so wanted what came before.
   */
  async #isTaken(lines: Uint8Array): Promise<boolean> {
    const lastAt = this.#pipe === null ? 0 : lines.lastIndexOf(LINE_FEED, lines.length - 2) + 1
    return (await this.#isRead(lines.subarray(0, lastAt))) && this.#isRead(lines.subarray(lastAt))
  }

  /** Whether the lines were written, and read where that can be known. False also when the command is to end before they are. */
  async #isRead(lines: Uint8Array): Promise<boolean> {
    if (lines.length === 0) return true
    if (!(await isPrinted(recordsShown(lines)))) return false
    for (let lookMs = LOOK_MS; this.#pipe !== null && this.#pipe.unreadBytes > 0; lookMs *= 2) {
      // It may have read the rest between the two questions.
      if (this.#pipe.isReaderGone) return this.#pipe.unreadBytes === 0
      if (this.#signal.aborted) return false
      await Bun.sleep(Math.min(lookMs, LOOK_MS_MAX))
    }
    return true
  }

  /** Commits what was taken, then leaves. */
  async leave(): Promise<void> {
    if (!this.#isMember) return
    this.#isMember = false
    // A member that was removed meanwhile has nothing to commit and no group to leave.
    const { member } = this.#options
    if (this.#cursor !== '') {
      const generation = Number(this.#generation)
      await unlessRemoved(
        this.#remote.call('PUT', `${this.#path}/offsets`, { cursor: this.#cursor, member, generation }),
      )
    }
    await unlessRemoved(this.#remote.call('DELETE', this.#memberPath()))
  }

  async #join(): Promise<void> {
    const { topic, from, tags } = this.#options
    await this.#remote.call('PUT', this.#memberPath(), {
      topics: [topic],
      ...(from === undefined ? null : { from }),
      ...(tags === undefined ? null : { tags: tags.split(',') }),
    })
    this.#isMember = true
  }

  /** Returns null when the poll should be repeated: the member was removed and has joined again, or the broker was away. */
  async #poll(limit: number): Promise<{ lines: Uint8Array; headers: Headers } | null> {
    const query = new URLSearchParams({ limit: String(limit), commit: this.#cursor })
    if (this.#options.follow) query.set('wait', WAIT)
    else if (this.#isSettling) query.set('wait', SETTLE_WAIT)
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
      this.#cursor = ''
      this.#isSettling = false
      await this.#join()
      return null
    }
  }

  /** With `follow` a broker that is away, or refuses for now, is asked again; anything else ends the command. */
  async #waitOrThrow(error: unknown): Promise<null> {
    const isFinal = error instanceof Refused && !error.isRetryable
    if (!this.#options.follow || isFinal) throw error
    if (!this.#isAway) process.stderr.write('naru: the broker is unavailable; retrying\n')
    this.#isAway = true
    await Bun.sleep(AGAIN_MS)
    return null
  }

  #memberPath(): string {
    return `${this.#path}/members/${encodeURIComponent(this.#options.member)}`
  }
}

function isRemoved(error: unknown): boolean {
  return error instanceof Refused && (error.code === 'fenced' || error.code === 'unknown-member')
}

async function unlessRemoved(call: Promise<unknown>): Promise<void> {
  try {
    await call
  } catch (error) {
    if (!isRemoved(error)) throw error
  }
}

/** Counts line feeds, since every record ends with one. */
function countOf(lines: Uint8Array): number {
  let count = 0
  for (let at = lines.indexOf(LINE_FEED); at >= 0; at = lines.indexOf(LINE_FEED, at + 1)) count++
  return count
}
