// Runs a group member over HTTP. A poll reads from the committed offsets, so the member polls only after it has
// processed all received records. In the meantime, heartbeats keep it in the group and report rebalances.

import type { Fetched } from '../../../openapi/client/index.ts'
import { limits } from '../../core/foundation/base/index.ts'
import { sleep } from '../backoff.ts'
import type { SuccessfulRequest } from '../brokers.ts'
import type { CommitFields } from '../consumer/commit-cursor.ts'
import type { GroupMember, MemberChannel } from '../consumer/group-member.ts'
import type { GroupPartition, Membership } from '../consumer/membership.ts'
import { CoordinatorFollower } from '../coordinator-follower.ts'
import { NaruError } from '../naru-error.ts'
import { StopController, type StopSignal } from '../stop.ts'
import {
  bufferResponseRecords,
  type ConsumerTransportContext,
  bufferOffsetResets,
  groupStartField,
  pageSize,
} from './feed.ts'
import { exchangeWithRetries, requestWithRetries } from '../request-retries.ts'

const POLL_WAIT_S = 20
/** Maximum number of attempts per request. After that, the consumer reconnects. */
const ATTEMPTS_MAX = 6
/** How long processed records wait for a commit. A fast application polls first, and the poll carries the commit. */
const COMMIT_DELAY_MS = 100
/** Timeout for leaving the group after the connection is lost. */
const DISCONNECTED_LEAVE_TIMEOUT_MS = 5_000
/** The heartbeat interval and the request timeout of a member whose session is shortened. */
const SHORT_HEARTBEAT_MS = limits.GROUP_SESSION_MS_MIN / 6
const SHORT_REQUEST_TIMEOUT_MS = limits.GROUP_SESSION_MS_MIN / 2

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

type PollResponse = Fetched & { generation: number; state: string; topicIds?: Membership['topicIds'] }

/** A request for this member. All such requests are safe to retry. */
interface Request {
  method: 'get' | 'put' | 'post' | 'delete'
  /** The request path, relative to the group's URL. */
  path: string
  body?: object
  query?: Record<string, unknown>
  timeoutMs?: number
  parse?: (text: string) => unknown
  /** Aborts the request. Default: the end of the session. */
  signal?: StopSignal
}

export async function runHttpGroupTransport(context: ConsumerTransportContext, signal: AbortSignal): Promise<void> {
  if (context.member === null) throw new TypeError('a group member requires the group option')
  await new HttpMemberSession(context, context.member).run(signal)
}

/**
 * Prepares a suspended member for a WebSocket, which reads from the committed offsets. If the member is still in the
 * group, it processes and commits its buffered records over HTTP. Otherwise it is detached, and joins as a new member.
 */
export async function resumeMembership(context: ConsumerTransportContext, signal: AbortSignal): Promise<void> {
  const { member } = context
  if (member?.isSuspended !== true) return
  await throwIfMemberReplaced(context, signal)
  try {
    await new HttpMemberSession(context, member).resume(signal)
    // A closing consumer commits and leaves through this session.
    if (!signal.aborted) member.suspend(new Error('the consumer could not reconnect'))
  } catch (error) {
    const isRefused = error instanceof NaruError && !error.retryable && error.problem?.status !== 401
    if (!isRefused || error.problem?.['replaced'] === true) throw error
    member.detach(error)
    member.membership.generation = null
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
 * Leaves the group without committing, for a consumer that closes while disconnected. If every attempt fails, the
 * coordinator removes the member after `sessionMs`.
 */
export async function leaveGroup({ brokers }: ConsumerTransportContext, membership: Membership): Promise<void> {
  const { latestGeneration: generation, hasExplicitName } = membership
  const query = hasExplicitName && generation !== null ? { query: { generation } } : null
  const timeoutMs = DISCONNECTED_LEAVE_TIMEOUT_MS
  const shouldGiveUp = (_: NaruError, attempts: number): boolean => attempts === ATTEMPTS_MAX
  const policy = { stopping: new StopController(), timeoutMs, deadlineMs: Date.now() + timeoutMs, shouldGiveUp }
  const request = { url: urlOf(membership), ...query }
  await requestWithRetries(brokers, policy, ({ client, signal }) => client.delete({ ...request, signal })).catch(
    () => {},
  )
}

/**
 * Lowers the session timeout to the minimum, so that the group soon continues if the process exits without leaving. On
 * any transport, it then sends heartbeats in the background until `stopping` aborts. A static member keeps its timeout,
 * which reserves its partitions for its restart.
 */
export async function shortenSession(
  context: ConsumerTransportContext,
  membership: Membership,
  stopping: StopSignal,
): Promise<void> {
  if (membership.settings.static !== undefined) return
  const send = (method: 'put' | 'post', path: string, body: object) =>
    context.brokers.request({ stopping, timeoutMs: SHORT_REQUEST_TIMEOUT_MS }, ({ client, signal }) =>
      client[method]({ url: urlOf(membership) + path, body, headers: { 'content-type': 'application/json' }, signal }),
    )
  const heartbeat = () => send('post', '/heartbeat', { generation: membership.latestGeneration })
  // A join would add a member that was removed, or change the session of a process that has taken over its name.
  if ((await heartbeat()).kind !== 'done') return
  // A repeated join changes the timeouts, and keeps the member's generation and partitions.
  await send('put', '', { ...joinSettingsOf(context, membership), sessionMs: limits.GROUP_SESSION_MS_MIN })
  const keepAlive = async (): Promise<void> => {
    for (;;) {
      await sleep(SHORT_HEARTBEAT_MS, stopping)
      if (stopping.aborted || !membership.isJoined) return
      await heartbeat()
    }
  }
  keepAlive().catch(() => {})
}

/**
 * Throws if another process has since joined under this consumer's member name. Rejoining would fence that newer
 * process.
 */
export async function throwIfMemberReplaced(
  { brokers, member, requestTimeoutMs }: ConsumerTransportContext,
  stopping: StopSignal,
): Promise<void> {
  const membership = member?.membership
  if (membership === undefined || !membership.hasExplicitName || membership.latestGeneration === null) return
  const request = { body: { generation: membership.latestGeneration }, url: `${urlOf(membership)}/heartbeat` }
  const response = await brokers.request({ stopping, timeoutMs: requestTimeoutMs }, ({ client, signal }) =>
    client.post({ ...request, headers: { 'content-type': 'application/json' }, signal }),
  )
  if (response.kind === 'done') return
  if (response.error.retryable || response.error.problem?.['replaced'] === true) throw response.error
}

function joinSettingsOf({ topics, from, tags }: ConsumerTransportContext, { settings }: Membership): object {
  return { topics, ...groupStartField(from), ...(tags === null ? null : { tags }), ...settings }
}

function urlOf({ group, member }: Membership): string {
  return `/v1/groups/${encodeURIComponent(group)}/members/${encodeURIComponent(member)}`
}

/** One session of a group member over HTTP, from joining the group until the consumer closes or has to reconnect. */
class HttpMemberSession implements MemberChannel {
  readonly commitDelayMs = COMMIT_DELAY_MS
  readonly #context: ConsumerTransportContext
  readonly #member: GroupMember
  readonly #membership: Membership
  readonly #ended = new StopController()
  /** Aborts when no more records are needed. */
  readonly #stopPolling = new StopController()
  readonly #path: string
  /** Null in a session that only prepares the member for a WebSocket. */
  #follower: CoordinatorFollower | null = null
  #generation = 0
  #heartbeatMs = 0
  #owesRelease = false

  constructor(context: ConsumerTransportContext, member: GroupMember) {
    this.#context = context
    this.#member = member
    this.#membership = member.membership
    this.#path = `/members/${encodeURIComponent(member.membership.member)}`
  }

  run(signal: AbortSignal): Promise<void> {
    this.#follower = new CoordinatorFollower(this.#context.brokers)
    return this.#runUntil(signal, () => this.#participate())
  }

  /** Confirms the membership, and resolves when all buffered records are processed and committed. */
  resume(signal: AbortSignal): Promise<void> {
    return this.#runUntil(signal, async () => {
      // The generation may have changed on the WebSocket.
      let status: MemberStatus | null = await this.#request({
        method: 'post',
        path: `${this.#path}/heartbeat`,
        body: {},
      })
      this.#generation = status!.generation
      this.#member.attach(this)
      while (status !== null && !this.#ended.aborted) {
        await this.#applyStatus(status)
        status = await this.#step(() => this.#member.commitOrDiscard().then(() => null))
      }
    })
  }

  async #runUntil(signal: AbortSignal, work: () => Promise<void>): Promise<void> {
    const { closing } = this.#context
    const stopPolling = (): void => this.#stopPolling.abort(closing.reason)
    const end = (): void => {
      stopPolling()
      this.#ended.abort(signal.reason)
    }
    if (closing.aborted) stopPolling()
    closing.addEventListener('abort', stopPolling)
    if (signal.aborted) end()
    signal.addEventListener('abort', end)
    try {
      await work()
    } finally {
      closing.removeEventListener('abort', stopPolling)
      signal.removeEventListener('abort', end)
      end()
    }
  }

  async commit({ cursor, offsets }: CommitFields): Promise<void> {
    if (cursor !== null) await this.#putOffsets({ cursor })
    if (offsets.length > 0) await this.#putOffsets({ offsets })
  }

  /** Sends an empty commit. If it fails, the next heartbeat finds the cause. */
  signalProgress(): void {
    this.#putOffsets({ offsets: [] }).catch(() => {})
  }

  async leave(): Promise<void> {
    // Send the generation, because another process may have taken over the member name.
    const of = this.#membership.hasExplicitName ? { query: { generation: this.#generation } } : null
    await this.#request({ method: 'delete', path: this.#path, ...of })
  }

  /** Joins the group, then polls whenever all received records are processed, and sends heartbeats in between. */
  async #participate(): Promise<void> {
    const { isJoined, generation } = this.#membership
    // After a reconnect, check membership with a heartbeat. A join would fence a process that has taken over the member
    // name.
    const isBack = isJoined && generation !== null
    if (isBack) this.#generation = generation
    else await throwIfMemberReplaced(this.#context, this.#ended)
    let status: MemberStatus | null = isBack ? await this.#heartbeat() : await this.#join()
    this.#member.attach(this)
    this.#context.onConnected(null)
    for (;;) {
      if (status !== null) await this.#applyStatus(status)
      if (this.#ended.aborted) return
      status = await this.#step(() => this.#poll())
    }
  }

  /** Sends a heartbeat, or calls `onIdle` if all records are processed. Returns the member's status if it may be new. */
  async #step(onIdle: () => Promise<MemberStatus | null>): Promise<MemberStatus | null> {
    if (this.#owesRelease) {
      this.#owesRelease = false
      const owned = this.#membership.assignedPartitions
      const topics = [...new Set(owned.map(({ topic }) => topic))]
      const partitionsOf = (name: string): number[] => owned.flatMap((one) => (one.topic === name ? one.partition : []))
      return this.#heartbeat({ owned: topics.map((topic) => ({ topic, partitions: partitionsOf(topic) })) })
    }
    const isIdle = await this.#context.inbox.whenIdle(this.#heartbeatMs, this.#stopPolling)
    if (!this.#stopPolling.aborted) return isIdle ? onIdle() : this.#heartbeat()
    // The consumer is closing, and stays in the group while the application finishes its current record.
    await sleep(this.#heartbeatMs / 2, this.#ended)
    return this.#ended.aborted ? null : this.#heartbeat()
  }

  async #join(): Promise<MemberStatus> {
    const takeOver = this.#membership.hasExplicitName ? { takeOver: true } : null
    this.#membership.latestGeneration = null
    const body = { ...joinSettingsOf(this.#context, this.#membership), ...takeOver }
    // Wait for the join response even if the consumer is closing. Otherwise the join could reach the broker after the
    // leave request. The group would then have a member without a running consumer.
    try {
      return await this.#request({ method: 'put', path: this.#path, body, signal: new StopController() })
    } catch (error) {
      // Only the response may have been lost, so a closing consumer must leave. An explicit name may belong to another
      // process, and without a generation the leave request would remove that process.
      const isInDoubt = error instanceof NaruError && error.problem === null && !this.#membership.hasExplicitName
      if (isInDoubt && this.#context.closing.aborted) this.#membership.isJoined = true
      throw error
    }
  }

  /**
   * Commits the processed offsets and fetches the next records. If the generation changed, fetches the new assignment
   * before delivering them.
   */
  async #poll(): Promise<MemberStatus | null> {
    const { isolation, requestTimeoutMs } = this.#context
    const send = (commit: string | null): Promise<SuccessfulRequest<PollResponse>> =>
      this.#exchange({
        method: 'post',
        path: `${this.#path}/poll`,
        query: {
          wait: `${POLL_WAIT_S}s`,
          ...pageSize(this.#context),
          generation: this.#generation,
          ...isolation,
          ...(commit && { commit }),
        },
        timeoutMs: requestTimeoutMs + POLL_WAIT_S * 1000,
        signal: this.#stopPolling,
        parse: this.#context.read,
      })
    let response: SuccessfulRequest<PollResponse>
    try {
      response = await this.#member.commitWith(send)
    } catch (error) {
      if (this.#stopPolling.aborted) return null
      throw error
    }
    const polled = response.data
    const isAsBefore = polled.generation === this.#generation && polled.state !== 'revoking'
    const status = isAsBefore ? null : await this.#heartbeat()
    // A partition can be assigned and revoked again before the member sees the assignment. Such partitions are added
    // too, because their records may already have arrived.
    if (status !== null) this.#adopt(status, [...status.assignment, ...(status.revoke ?? [])])
    this.#membership.topicIds = polled.topicIds ?? {}
    bufferOffsetResets(this.#context, polled.resets, polled.cursor)
    bufferResponseRecords(this.#context, polled, response.size, '')
    // The cursor may have advanced past records that were filtered out for this consumer.
    if (polled.records.length === 0) this.#membership.advanceCursor(polled.cursor)
    return status
  }

  /** Sends a heartbeat and returns the current assignment. */
  #heartbeat(fields: { owned?: TopicPartitions[] } = {}): Promise<MemberStatus> {
    const body = { generation: this.#generation, ...fields }
    return this.#request({ method: 'post', path: `${this.#path}/heartbeat`, body })
  }

  #putOffsets(offsets: object): Promise<unknown> {
    const body = { member: this.#membership.member, generation: this.#generation, ...offsets }
    return this.#request({ method: 'put', path: '/offsets', body })
  }

  /** Applies the assignment from the coordinator. Sends heartbeats until any revoked partitions can be released. */
  async #applyStatus(status: MemberStatus): Promise<void> {
    this.#adopt(status, status.assignment)
    const assigned = new Set(flattenPartitions(status.assignment).map(keyOf))
    const dropped = this.#membership.assignedPartitions.filter((groupPartition) => !assigned.has(keyOf(groupPartition)))
    if (dropped.length === 0 && (status.revoke ?? []).length === 0) return
    const waiting = new StopController()
    const stopWaiting = (): void => waiting.abort(null)
    const revoking = this.#member.revoke(dropped, () => (this.#owesRelease = true))
    revoking.then(stopWaiting, stopWaiting)
    this.#ended.addEventListener('abort', stopWaiting)
    while (!waiting.aborted && !this.#ended.aborted) {
      await sleep(this.#heartbeatMs, waiting)
      if (!waiting.aborted) await this.#heartbeat()
    }
    this.#ended.removeEventListener('abort', stopWaiting)
    if (!this.#ended.aborted) await revoking
  }

  /** Takes over the generation of `status`, and adds those of `partitions` that the member does not own yet. */
  #adopt({ generation, heartbeatMs }: MemberStatus, partitions: readonly TopicPartitions[]): void {
    this.#generation = this.#membership.generation = this.#membership.latestGeneration = generation
    this.#heartbeatMs = heartbeatMs
    const owned = new Set(this.#membership.assignedPartitions.map(keyOf))
    this.#membership.assigned(flattenPartitions(partitions).filter((one) => !owned.has(keyOf(one))))
  }

  async #request<Data>(request: Request): Promise<Data> {
    return (await this.#exchange<Data>(request)).data
  }

  /** Sends an idempotent request, and retries it with backoff. */
  #exchange<Data>(request: Request): Promise<SuccessfulRequest<Data>> {
    const { method, path, body, query, timeoutMs, parse, signal = this.#ended } = request
    const { brokers, requestTimeoutMs } = this.#context
    const shouldGiveUp = (_: NaruError, attempts: number): boolean => attempts === ATTEMPTS_MAX || this.#ended.aborted
    const onLeaderHint = (url: string | null): void => this.#follower?.noteHint(url, this.#stopPolling)
    const policy = { stopping: signal, timeoutMs: timeoutMs ?? requestTimeoutMs, shouldGiveUp, onLeaderHint, parse }
    return exchangeWithRetries<Data>(brokers, policy, ({ client, signal: limited, fetch }) =>
      client[method]<{ 200: Data }>({
        url: `/v1/groups/${encodeURIComponent(this.#membership.group)}${path}`,
        ...(body === undefined ? null : { body, headers: { 'content-type': 'application/json' } }),
        ...(query === undefined ? null : { query }),
        signal: limited,
        fetch,
      }),
    )
  }
}

function flattenPartitions(topics: readonly TopicPartitions[]): GroupPartition[] {
  return topics.flatMap(({ topic, partitions }) => partitions.map((partition) => ({ topic, partition })))
}

export function keyOf({ topic, partition }: GroupPartition): string {
  return `${topic}/${partition}`
}
