// Runs a group member over HTTP. Each poll commits the records that the previous poll returned, so the member polls
// only after it has processed those records. Heartbeats keep the member alive during processing.

import type { Fetched } from '../../../openapi/client/index.ts'
import { Backoff, sleep } from '../backoff.ts'
import type { BrokerResponse } from '../brokers.ts'
import type { PendingCommit, GroupPartition, Membership } from '../consumer/membership.ts'
import { NaruError } from '../naru-error.ts'
import { bufferBatch, type ConsumerTransportContext, bufferOffsetResets } from './feed.ts'

const POLL_WAIT_S = 20
/** Maximum number of attempts per request. After that, the consumer reconnects. */
const ATTEMPTS_MAX = 5
/** How long a closing consumer waits for the current record to be processed. */
const LEAVE_TIMEOUT_MS = 30_000
/** Timeout for leaving the group after the connection is lost. */
const DISCONNECTED_LEAVE_TIMEOUT_MS = 5_000

interface TopicPartitions {
  topic: string
  partitions: number[]
}

/** The coordinator's response to a join or heartbeat. */
interface MemberStatus {
  generation: number
  assignment: TopicPartitions[]
  revoke?: TopicPartitions[]
  heartbeatMs: number
}

type PollResponse = Fetched & { generation: number; state: string }

/** A request for this member. All such requests are safe to retry. */
interface Request {
  method: 'get' | 'put' | 'post' | 'delete'
  /** The request path, relative to the group's URL. */
  path: string
  body?: object
  query?: Record<string, unknown>
  timeoutMs?: number
}

export async function runHttpGroupTransport(context: ConsumerTransportContext, signal: AbortSignal): Promise<void> {
  const { membership } = context
  if (membership === null) throw new TypeError('a group member requires the group option')
  const polling = new HttpMemberSession(context, membership, signal)
  try {
    await polling.run()
  } catch (error) {
    const isFinal = error instanceof NaruError && !error.retryable && !membership.mayRejoin(error)
    if (isMemberRemoved(error)) membership.isJoined = false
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
 * Returns whether the error means that the member was removed from the group. A removed member must not send a leave
 * request, because that could remove another consumer that now uses the same member name.
 */
export function isMemberRemoved(error: unknown): boolean {
  return error instanceof NaruError && error.code === 'fenced'
}

/**
 * Leaves the group without committing, for a consumer that closes while disconnected. If the request fails, the
 * coordinator removes the member after `sessionMs`.
 */
export async function leaveGroup({ brokers }: ConsumerTransportContext, membership: Membership): Promise<void> {
  const { latestGeneration: generation, hasExplicitName } = membership
  const query = hasExplicitName && generation !== null ? { query: { generation } } : null
  await brokers.request(DISCONNECTED_LEAVE_TIMEOUT_MS, new AbortController().signal, (client, signal) =>
    client.delete({ url: urlOf(membership), ...query, signal }),
  )
}

/**
 * Throws if another process has since joined under this consumer's member name. Rejoining would fence that newer
 * process.
 */
export async function throwIfMemberReplaced(
  { brokers, membership, requestTimeoutMs }: ConsumerTransportContext,
  stopping: AbortSignal,
): Promise<void> {
  if (membership === null || !membership.hasExplicitName || membership.latestGeneration === null) return
  const request = { body: { generation: membership.latestGeneration }, url: `${urlOf(membership)}/heartbeat` }
  const response = await brokers.request(requestTimeoutMs, stopping, (client, signal) =>
    client.post({ ...request, headers: { 'content-type': 'application/json' }, signal }),
  )
  if (response.kind === 'lost') throw brokers.unreachableError(response.error)
  if (response.kind === 'refused' && response.problem['replaced'] === true) throw NaruError.of(response.problem)
}

function urlOf({ group, member }: Membership): string {
  return `/v1/groups/${encodeURIComponent(group)}/members/${encodeURIComponent(member)}`
}

/** One session of a group member over HTTP, from joining the group until the consumer closes or has to reconnect. */
class HttpMemberSession {
  readonly #context: ConsumerTransportContext
  readonly #membership: Membership
  readonly #signal: AbortSignal
  readonly #path: string
  #generation = 0
  #heartbeatMs = 0
  /** The positions that are being committed by the poll in flight. */
  #inFlightCommit: PendingCommit | null = null

  constructor(context: ConsumerTransportContext, membership: Membership, signal: AbortSignal) {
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
    if (!isBack) await throwIfMemberReplaced(this.#context, this.#signal)
    const status = isBack ? await this.#heartbeat() : await this.#join()
    this.#membership.isJoined = true
    await this.#applyAssignment(status)
    this.#context.onConnected(null)
    while (!this.#signal.aborted) {
      if (await this.#context.inbox.whenIdle(this.#heartbeatMs, this.#signal)) await this.#poll()
      else if (!this.#signal.aborted) await this.#heartbeat()
    }
  }

  #join(): Promise<MemberStatus> {
    const { topics, from, tags } = this.#context
    const { settings, hasExplicitName } = this.#membership
    const takeOver = hasExplicitName ? { takeOver: true } : null
    this.#membership.latestGeneration = null
    const body = { topics, from, ...(tags === null ? null : { tags }), ...settings, ...takeOver }
    // Wait for the join response even if the consumer is closing. Otherwise the join could reach the broker after the
    // leave request. The group would then have a member without a running consumer.
    return this.#request<MemberStatus>({ method: 'put', path: this.#path, body }, new AbortController().signal)
  }

  /** Commits the processed offsets and leaves the group. */
  async leave(): Promise<void> {
    if (!this.#membership.isJoined) return
    this.#membership.isJoined = false
    const limit = new AbortController()
    const timer = setTimeout(() => limit.abort(), LEAVE_TIMEOUT_MS)
    try {
      await Promise.race([this.#context.consumerStopped, sleep(LEAVE_TIMEOUT_MS, limit.signal)])
      // Resend the commit, because the poll that carried it was aborted. If the broker did receive that poll, the
      // resent commit is either a duplicate or refers to a partition that has since been reassigned.
      if (this.#inFlightCommit !== null) await this.#commit(this.#inFlightCommit, limit.signal).catch(() => {})
      await this.#commit(this.#membership.takePendingCommit(), limit.signal).catch(() => {})
      // Send the generation, because another process may have taken over the member name.
      const of = this.#membership.hasExplicitName ? { query: { generation: this.#generation } } : null
      await this.#request({ method: 'delete', path: this.#path, ...of }, limit.signal)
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
    const done = this.#membership.takePendingCommit()
    this.#inFlightCommit = done
    if (done !== null && done.offsets.length > 0) await this.#putOffsets({ offsets: done.offsets }, this.#signal)
    const query = {
      wait: `${POLL_WAIT_S}s`,
      limit: inbox.bounds.records,
      generation: this.#generation,
      ...isolation,
      ...(done === null || done.cursor === null ? null : { commit: done.cursor }),
    }
    const timeoutMs = this.#context.requestTimeoutMs + POLL_WAIT_S * 1000
    const polled = await this.#request<PollResponse>({ method: 'post', path: `${this.#path}/poll`, query, timeoutMs })
    this.#inFlightCommit = null
    const isAsBefore = polled.generation === this.#generation && polled.state !== 'revoking'
    const status = isAsBefore ? null : await this.#heartbeat()
    if (status !== null) this.#addAssigned(status)
    this.#bufferRecords(polled)
    if (status !== null) await this.#applyAssignment(status)
  }

  /** Sends a heartbeat and returns the current assignment. */
  async #heartbeat(): Promise<MemberStatus> {
    const body = { generation: this.#generation }
    return this.#request<MemberStatus>({ method: 'post', path: `${this.#path}/heartbeat`, body })
  }

  async #commit(done: PendingCommit | null, signal: AbortSignal): Promise<void> {
    if (done === null) return
    if (done.cursor !== null) await this.#putOffsets({ cursor: done.cursor }, signal)
    if (done.offsets.length > 0) await this.#putOffsets({ offsets: done.offsets }, signal)
  }

  #putOffsets(offsets: object, signal: AbortSignal): Promise<unknown> {
    const { member } = this.#membership
    const body = { member, generation: this.#generation, ...offsets }
    return this.#request({ method: 'put', path: '/offsets', body }, signal)
  }

  /**
   * Applies the partition assignment from the coordinator. The next poll confirms that this member has released the
   * partitions that are no longer assigned to it.
   */
  async #applyAssignment(status: MemberStatus): Promise<void> {
    this.#addAssigned(status)
    const assigned = new Set(flattenPartitions(status.assignment).map(keyOf))
    const dropped = this.#membership.assignedPartitions.filter((groupPartition) => !assigned.has(keyOf(groupPartition)))
    if (dropped.length > 0) await Promise.race([this.#membership.revoked(dropped), this.#context.consumerStopped])
    this.#generation = status.generation
    this.#membership.generation = status.generation
    this.#membership.latestGeneration = status.generation
    this.#heartbeatMs = status.heartbeatMs
  }

  /**
   * Adds newly assigned partitions to the member. A partition can be assigned and revoked again before the member sees
   * the assignment. Such partitions are added too, because their records may already have arrived.
   */
  #addAssigned({ assignment, revoke = [] }: MemberStatus): void {
    const owned = new Set(this.#membership.assignedPartitions.map(keyOf))
    this.#membership.assigned(
      flattenPartitions([...assignment, ...revoke]).filter((groupPartition) => !owned.has(keyOf(groupPartition))),
    )
  }

  /** Adds the records of a poll response to the prefetch buffer, one batch per topic. */
  #bufferRecords({ records, cursor, caughtUp, resets }: PollResponse): void {
    bufferOffsetResets(this.#context, resets, cursor)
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
      bufferBatch(this.#context, part, JSON.stringify(part.records).length)
      start = end
    }
    // The cursor may have advanced past records that were filtered out for this consumer.
    if (records.length === 0) this.#membership.advanceCursor(cursor)
  }

  /** Sends an idempotent request, and retries it with backoff. */
  async #request<Data>(request: Request, signal = this.#signal): Promise<Data> {
    const backoff = new Backoff(100, 2_000)
    for (let attempt = 1; ; attempt++) {
      const response = await this.#requestOnce<Data>(request, signal)
      if (response.kind === 'done') return response.data
      const isFinal = response.kind === 'refused' && !response.problem.retryable
      if (isFinal || attempt === ATTEMPTS_MAX || signal.aborted) {
        throw response.kind === 'lost'
          ? this.#context.brokers.unreachableError(response.error)
          : NaruError.of(response.problem)
      }
      await sleep(backoff.next(response.kind === 'refused' ? response.retryAfterMs : 0), signal)
    }
  }

  async #requestOnce<Data>(
    { method, path, body, query, timeoutMs }: Request,
    signal: AbortSignal,
  ): Promise<BrokerResponse<Data>> {
    const { brokers, requestTimeoutMs } = this.#context
    const response = await brokers.request(timeoutMs ?? requestTimeoutMs, signal, (client, limited) =>
      client[method]<{ 200: string }>({
        url: `/v1/groups/${encodeURIComponent(this.#membership.group)}${path}`,
        ...(body === undefined ? null : { body, headers: { 'content-type': 'application/json' } }),
        ...(query === undefined ? null : { query }),
        parseAs: 'text',
        signal: limited,
      }),
    )
    return response.kind === 'done' ? { ...response, data: this.#context.read(response.data) as Data } : response
  }
}

function flattenPartitions(topics: readonly TopicPartitions[]): GroupPartition[] {
  return topics.flatMap(({ topic, partitions }) => partitions.map((partition) => ({ topic, partition })))
}

function keyOf({ topic, partition }: GroupPartition): string {
  return `${topic}/${partition}`
}
