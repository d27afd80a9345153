// A member of a group over HTTP. Each poll commits what the previous one returned, so the next poll is sent when all of that has been
// processed. During the processing, heartbeats keep the member alive.

import type { Fetched } from '../../../openapi/client/index.ts'
import { Backoff, sleep } from '../backoff.ts'
import type { Answer } from '../brokers.ts'
import type { Done, GroupPartition, Membership } from '../consumer/membership.ts'
import { NaruError } from '../naru-error.ts'
import { deliver, type FeedContext, tellResets } from './feed.ts'

const WAIT_S = 20
/** How long one request may take before the whole feed starts again. */
const ATTEMPTS_MAX = 5
/** How long the record in hand may take when the consumer is closed. */
const LEAVE_MS = 30_000
/** How long leaving the group may take when the connection is gone. */
const LAST_WORD_MS = 5_000

interface TopicPartitions {
  topic: string
  partitions: number[]
}

/** How the group answers a join and a heartbeat. */
interface Standing {
  generation: number
  assignment: TopicPartitions[]
  revoke?: TopicPartitions[]
  heartbeatMs: number
}

type Polled = Fetched & { generation: number; state: string }

/** A request about this member. Every one may be repeated. */
interface Request {
  method: 'get' | 'put' | 'post' | 'delete'
  /** The cursor of the group behind the latest poll. */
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
    // The reader processes and commits what was received before, and then gets this error.
    if (isFinal) context.inbox.end(error)
    if (isFinal || signal.aborted) await polling.leave().catch(() => {})
    throw error
  } finally {
    if (signal.aborted && membership.isJoined) await polling.leave().catch(() => {})
    membership.lost()
  }
}

/** Whether the member was removed. Another consumer may have its name by then, which a leave would remove. */
export function isRemoved(error: unknown): boolean {
  return error instanceof NaruError && error.code === 'fenced'
}

/**
 * Leaves the group for a consumer that ends while its connection is broken. Nothing is committed. If the group does not answer, it
 * removes the member after `sessionMs`.
 */
export async function leaveGroup({ brokers }: FeedContext, membership: Membership): Promise<void> {
  const { latestGeneration: generation, isNamed } = membership
  const query = isNamed && generation !== null ? { query: { generation } } : null
  await brokers.ask(LAST_WORD_MS, new AbortController().signal, (client, signal) =>
    client.delete({ url: urlOf(membership), ...query, signal }),
  )
}

/**
 * Throws where another process has joined under the name of this consumer since it was a member: joining again would take the name back,
 * and end the later process.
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

/** The membership of one connection: from its join until the feed ends. */
class Polling {
  readonly #context: FeedContext
  readonly #membership: Membership
  readonly #signal: AbortSignal
  readonly #path: string
  #generation = 0
  #heartbeatMs = 0
  /** What the poll under way commits. */
  #underWay: Done | null = null

  constructor(context: FeedContext, membership: Membership, signal: AbortSignal) {
    this.#context = context
    this.#membership = membership
    this.#signal = signal
    this.#path = `/members/${encodeURIComponent(membership.member)}`
  }

  /** Joins, then polls whenever everything received is processed, and sends heartbeats in between. */
  async run(): Promise<void> {
    const { isJoined, generation } = this.#membership
    // After a broken connection it asks whether it is the member still. A join would take the name back from a process that has it by now.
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
    // The answer is awaited even when closing: a join that arrived after the leave would add a member without a process.
    return this.#ask<Standing>({ method: 'put', path: this.#path, body }, new AbortController().signal)
  }

  /** Commits what was processed, and leaves the group. */
  async leave(): Promise<void> {
    if (!this.#membership.isJoined) return
    this.#membership.isJoined = false
    const limit = new AbortController()
    const timer = setTimeout(() => limit.abort(), LEAVE_MS)
    try {
      await Promise.race([this.#context.taken, sleep(LEAVE_MS, limit.signal)])
      // The poll that should have committed this was given up. If it arrived, this is a repeat, or the partition has another member.
      if (this.#underWay !== null) await this.#commit(this.#underWay, limit.signal).catch(() => {})
      await this.#commit(this.#membership.takeDone(), limit.signal).catch(() => {})
      // Another process may have the name by now.
      const of = this.#membership.isNamed ? { query: { generation: this.#generation } } : null
      await this.#ask({ method: 'delete', path: this.#path, ...of }, limit.signal)
    } finally {
      clearTimeout(timer)
      limit.abort()
    }
  }

  /** Commits what was processed and takes what comes next. A new generation is asked for before its records are handed on. */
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

  /** Tells the group that this member is at work, and hears what changed. */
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

  /** Adopts the assignment. The next poll tells the group that everything else was released. */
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

  /** Includes partitions that are revoked before they were announced: records of them may have come already. */
  #gain({ assignment, revoke = [] }: Standing): void {
    const held = new Set(this.#membership.held.map(keyOf))
    this.#membership.assigned(placesOf([...assignment, ...revoke]).filter((place) => !held.has(keyOf(place))))
  }

  /** Hands on what a poll brought. */
  #take({ records, cursor, caughtUp, resets }: Polled): void {
    tellResets(this.#context, resets, cursor)
    for (let start = 0; start < records.length;) {
      const topic = records[start].topic ?? this.#context.topics[0]
      let end = start + 1
      while (end < records.length && (records[end].topic ?? topic) === topic) end++
      // What is behind all of them is known, behind some is not.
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
    // Records came, and none of them was for this consumer.
    if (records.length === 0) this.#membership.passed(cursor)
  }

  /** Sends a request that may be repeated. */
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
