// Runs a group member over HTTP. Each poll commits the records of the previous poll, so it is sent only after those are
// processed. Heartbeats keep the member alive during processing.

import type { Fetched } from '../../../openapi/client/index.ts'
import { Backoff, sleep } from '../backoff.ts'
import type { Answer } from '../brokers.ts'
import type { Done, GroupPartition, Membership } from '../consumer/membership.ts'
import { NaruError } from '../naru-error.ts'
import { deliver, type FeedContext, tellResets } from './feed.ts'

const WAIT_S = 20
/** Maximum attempts per request before the feed restarts. */
const ATTEMPTS_MAX = 5
/** How long a closing consumer waits for the current record to be processed. */
const LEAVE_MS = 30_000
/** Timeout for leaving the group after the connection is lost. */
const LAST_WORD_MS = 5_000

interface TopicPartitions {
  topic: string
  partitions: number[]
}

/** The coordinator's response to a join or heartbeat. */
interface Standing {
  generation: number
  assignment: TopicPartitions[]
  revoke?: TopicPartitions[]
  heartbeatMs: number
}

type Polled = Fetched & { generation: number; state: string }

/** A request for this member. All such requests are safe to retry. */
interface Request {
  method: 'get' | 'put' | 'post' | 'delete'
  /** The request path, relative to the group's URL. */
  path: string
  body?: object
  query?: Record<string, unknown>
  timeoutMs?: number
}

export async function followMember(context: FeedContext, signal: AbortSignal): Promise<void> {
  const { membership } = context
  if (membership === null) throw new TypeError('a group member requires the group option')
  const polling = new Polling(context, membership, signal)
  try {
    await polling.run()
  } catch (error) {
    const isFinal = error instanceof NaruError && !error.retryable && !membership.mayRejoin(error)
    if (isRemoved(error)) membership.isJoined = false
    // The consumer loop first processes and commits the buffered records, and then receives this error.
    if (isFinal) context.inbox.end(error)
    if (isFinal || signal.aborted) await polling.leave().catch(() => {})
    throw error
  } finally {
    if (signal.aborted && membership.isJoined) await polling.leave().catch(() => {})
    membership.lost()
  }
}

/**
 * Whether the error means that the member was removed from the group. It must not send a leave, which could remove
 * another consumer that has taken its name.
 */
export function isRemoved(error: unknown): boolean {
  return error instanceof NaruError && error.code === 'fenced'
}

/**
 * Leaves the group without committing, for a consumer that closes while disconnected. If the request fails, the
 * coordinator removes the member after `sessionMs`.
 */
export async function leaveGroup({ brokers }: FeedContext, membership: Membership): Promise<void> {
  const { latestGeneration: generation, isNamed } = membership
  const query = isNamed && generation !== null ? { query: { generation } } : null
  await brokers.ask(LAST_WORD_MS, new AbortController().signal, (client, signal) =>
    client.delete({ url: urlOf(membership), ...query, signal }),
  )
}

/**
 * Throws if another process has since joined under this consumer's member name. Rejoining would fence that newer
 * process.
 */
export async function refuseReplaced(
  { brokers, membership, requestTimeoutMs }: FeedContext,
  stopping: AbortSignal,
): Promise<void> {
  if (membership === null || !membership.isNamed || membership.latestGeneration === null) return
  const asked = { body: { generation: membership.latestGeneration }, url: `${urlOf(membership)}/heartbeat` }
  const answer = await brokers.ask(requestTimeoutMs, stopping, (client, signal) =>
    client.post({ ...asked, headers: { 'content-type': 'application/json' }, signal }),
  )
  if (answer.kind === 'lost') throw brokers.lost(answer.error)
  if (answer.kind === 'refused' && answer.problem['replaced'] === true) throw NaruError.of(answer.problem)
}

function urlOf({ group, member }: Membership): string {
  return `/v1/groups/${encodeURIComponent(group)}/members/${encodeURIComponent(member)}`
}

/** One HTTP membership session, from the join until the feed ends. */
class Polling {
  readonly #context: FeedContext
  readonly #membership: Membership
  readonly #signal: AbortSignal
  readonly #path: string
  #generation = 0
  #heartbeatMs = 0
  /** The positions that the in-flight poll commits. */
  #underWay: Done | null = null

  constructor(context: FeedContext, membership: Membership, signal: AbortSignal) {
    this.#context = context
    this.#membership = membership
    this.#signal = signal
    this.#path = `/members/${encodeURIComponent(membership.member)}`
  }

  /** Joins the group, then polls whenever all received records are processed, and sends heartbeats in between. */
  async run(): Promise<void> {
    const { isJoined, generation } = this.#membership
    // After a reconnect, check membership with a heartbeat. A join would fence a process that has taken over the member
    // name.
    const isBack = isJoined && generation !== null
    if (isBack) this.#generation = generation
    if (!isBack) await refuseReplaced(this.#context, this.#signal)
    const standing = isBack ? await this.#heartbeat() : await this.#join()
    this.#membership.isJoined = true
    await this.#stand(standing)
    this.#context.opened(null)
    while (!this.#signal.aborted) {
      if (await this.#context.inbox.whenIdle(this.#heartbeatMs, this.#signal)) await this.#poll()
      else if (!this.#signal.aborted) await this.#heartbeat()
    }
  }

  #join(): Promise<Standing> {
    const { topics, from, tags } = this.#context
    const { settings, isNamed } = this.#membership
    const takeOver = isNamed ? { takeOver: true } : null
    this.#membership.latestGeneration = null
    const body = { topics, from, ...(tags === null ? null : { tags }), ...settings, ...takeOver }
    // Await the response even when closing. A join that arrived after the leave would register a member without a
    // process.
    return this.#ask<Standing>({ method: 'put', path: this.#path, body }, new AbortController().signal)
  }

  /** Commits the processed offsets and leaves the group. */
  async leave(): Promise<void> {
    if (!this.#membership.isJoined) return
    this.#membership.isJoined = false
    const limit = new AbortController()
    const timer = setTimeout(() => limit.abort(), LEAVE_MS)
    try {
      await Promise.race([this.#context.taken, sleep(LEAVE_MS, limit.signal)])
      // The poll that carried this commit was aborted. If the broker received it, this commit is a duplicate or the
      // partition has been reassigned.
      if (this.#underWay !== null) await this.#commit(this.#underWay, limit.signal).catch(() => {})
      await this.#commit(this.#membership.takeDone(), limit.signal).catch(() => {})
      // Send the generation, because another process may have taken over the member name.
      const of = this.#membership.isNamed ? { query: { generation: this.#generation } } : null
      await this.#ask({ method: 'delete', path: this.#path, ...of }, limit.signal)
    } finally {
      clearTimeout(timer)
      limit.abort()
    }
  }

  /**
   * Commits the processed offsets and fetches the next records. If the generation changed, fetches the new assignment
   * before delivering them.
   */
  async #poll(): Promise<void> {
    const { inbox, isolation } = this.#context
    const done = this.#membership.takeDone()
    this.#underWay = done
    if (done !== null && done.offsets.length > 0) await this.#putOffsets({ offsets: done.offsets }, this.#signal)
    const query = {
      wait: `${WAIT_S}s`,
      limit: inbox.bounds.records,
      generation: this.#generation,
      ...isolation,
      ...(done === null || done.cursor === null ? null : { commit: done.cursor }),
    }
    const timeoutMs = this.#context.requestTimeoutMs + WAIT_S * 1000
    const polled = await this.#ask<Polled>({ method: 'post', path: `${this.#path}/poll`, query, timeoutMs })
    this.#underWay = null
    const isAsBefore = polled.generation === this.#generation && polled.state !== 'revoking'
    const standing = isAsBefore ? null : await this.#heartbeat()
    if (standing !== null) this.#gain(standing)
    this.#take(polled)
    if (standing !== null) await this.#stand(standing)
  }

  /** Sends a heartbeat and returns the current assignment. */
  async #heartbeat(): Promise<Standing> {
    const body = { generation: this.#generation }
    return this.#ask<Standing>({ method: 'post', path: `${this.#path}/heartbeat`, body })
  }

  async #commit(done: Done | null, signal: AbortSignal): Promise<void> {
    if (done === null) return
    if (done.cursor !== null) await this.#putOffsets({ cursor: done.cursor }, signal)
    if (done.offsets.length > 0) await this.#putOffsets({ offsets: done.offsets }, signal)
  }

  #putOffsets(places: object, signal: AbortSignal): Promise<unknown> {
    const { member } = this.#membership
    const body = { member, generation: this.#generation, ...places }
    return this.#ask({ method: 'put', path: '/offsets', body }, signal)
  }

  /** Applies an assignment. The next poll confirms to the coordinator that all other partitions were released. */
  async #stand(standing: Standing): Promise<void> {
    this.#gain(standing)
    const assigned = new Set(placesOf(standing.assignment).map(keyOf))
    const dropped = this.#membership.held.filter((place) => !assigned.has(keyOf(place)))
    if (dropped.length > 0) await Promise.race([this.#membership.revoked(dropped), this.#context.taken])
    this.#generation = standing.generation
    this.#membership.generation = standing.generation
    this.#membership.latestGeneration = standing.generation
    this.#heartbeatMs = standing.heartbeatMs
  }

  /**
   * Adds newly assigned partitions. Includes partitions that were revoked before their assignment was reported, because
   * their records may already have arrived.
   */
  #gain({ assignment, revoke = [] }: Standing): void {
    const held = new Set(this.#membership.held.map(keyOf))
    this.#membership.assigned(placesOf([...assignment, ...revoke]).filter((place) => !held.has(keyOf(place))))
  }

  /** Adds the records of a poll response to the prefetch buffer, one batch per topic. */
  #take({ records, cursor, caughtUp, resets }: Polled): void {
    tellResets(this.#context, resets, cursor)
    for (let start = 0; start < records.length;) {
      const topic = records[start].topic ?? this.#context.topics[0]
      let end = start + 1
      while (end < records.length && (records[end].topic ?? topic) === topic) end++
      // Only the last batch has a cursor, because the cursor covers the entire response.
      const isLast = end === records.length
      const part = {
        topic,
        records: records.slice(start, end),
        cursor: isLast ? cursor : '',
        caughtUp: isLast && caughtUp,
      }
      deliver(this.#context, part, JSON.stringify(part.records).length)
      start = end
    }
    // The cursor may have advanced past records that were filtered out for this consumer.
    if (records.length === 0) this.#membership.passed(cursor)
  }

  /** Sends an idempotent request, and retries it with backoff. */
  async #ask<Data>(request: Request, signal = this.#signal): Promise<Data> {
    const backoff = new Backoff(100, 2_000)
    for (let attempt = 1; ; attempt++) {
      const answer = await this.#askOnce<Data>(request, signal)
      if (answer.kind === 'done') return answer.data
      const isFinal = answer.kind === 'refused' && !answer.problem.retryable
      if (isFinal || attempt === ATTEMPTS_MAX || signal.aborted) {
        throw answer.kind === 'lost' ? this.#context.brokers.lost(answer.error) : NaruError.of(answer.problem)
      }
      await sleep(backoff.next(answer.kind === 'refused' ? answer.retryAfterMs : 0), signal)
    }
  }

  async #askOnce<Data>({ method, path, body, query, timeoutMs }: Request, signal: AbortSignal): Promise<Answer<Data>> {
    const { brokers, requestTimeoutMs } = this.#context
    const answer = await brokers.ask(timeoutMs ?? requestTimeoutMs, signal, (client, limited) =>
      client[method]<{ 200: string }>({
        url: `/v1/groups/${encodeURIComponent(this.#membership.group)}${path}`,
        ...(body === undefined ? null : { body, headers: { 'content-type': 'application/json' } }),
        ...(query === undefined ? null : { query }),
        parseAs: 'text',
        signal: limited,
      }),
    )
    return answer.kind === 'done' ? { ...answer, data: this.#context.read(answer.data) as Data } : answer
  }
}

function placesOf(topics: readonly TopicPartitions[]): GroupPartition[] {
  return topics.flatMap(({ topic, partitions }) => partitions.map((partition) => ({ topic, partition })))
}

function keyOf({ topic, partition }: GroupPartition): string {
  return `${topic}/${partition}`
}
