// A consumer group member on a WebSocket. It pushes records from the assigned partitions and stores the client's
// commits. A revoked partition is reassigned only after this member has released it. The member stays in the group
// while its socket is open, but if it has uncommitted records, it must also commit or grant credit within `pollMs`.
//
// The member reads through one long poll over its assigned partitions. If the assignment changes, that poll ends and
// the next one continues after the last record sent. With at-most-once delivery, each chunk is a separate poll whose
// end offsets are committed before the chunk is sent.

import { limits } from '../../core/base/index.ts'
import type { Broker } from '../../core/broker/index.ts'
import type { GroupsRefusal, MemberPoll, Standing, Join, Membership } from '../../core/groups/index.ts'
import type { Caller } from '../auth/index.ts'
import type { ClientOp } from './schemas/push-ops.ts'
import { Problem, readCursor } from '../wire/index.ts'
import { problemOfMember } from '../api/groups/index.ts'
import type { Credit } from './feed/credit.ts'
import type { Outlet, Pushing } from './subscription.ts'
import { UnitReader } from './feed/unit-reader.ts'
import type { Unit } from './feed/unit.ts'
import type { PushContext } from './context.ts'
import { type AssignedPlace, MemberHolds, type MemberPlace } from './member/member-holds.ts'

/** Number of bytes to send before yielding to the event loop. */
const TURN_BYTES = 256 * 1024
/** How long the coordinator may delay its response to a heartbeat. The member counts as alive during the wait. */
const HEARTBEAT_HELD_MS = 30_000
/** Delay before retrying a request to an unavailable coordinator. */
const AGAIN_MS = 250

type CommitOp = Extract<ClientOp, { op: 'commit' }>

export interface MemberOutlet extends Outlet {
  sendAssigned(to: Pushing, places: readonly AssignedPlace[], generation: number): void
  sendRevoked(to: Pushing, places: readonly MemberPlace[], generation: number): void
  /** Called when the group has removed the member. */
  fenced(to: Member, problem: Problem): void
}

export class Member implements Pushing {
  readonly name: string
  readonly group: string
  readonly member: string
  readonly #join: Omit<Join, 'kind'>
  readonly #credit: Credit | null
  readonly #isUncommitted: boolean
  readonly #outlet: MemberOutlet
  readonly #context: PushContext
  readonly #groups: Broker['groups']
  readonly #holds = new MemberHolds()
  #isAtMostOnce = false
  #joinedGeneration = 0
  #pollMs = 0
  #poll: MemberPoll | null = null
  #reader: UnitReader | null = null
  /** True while the member is waiting for records. All records before the reader's cursor have then been sent. */
  #isResting = false
  #owesPosition = false
  /** True if the next record does not fit in a frame. Reading resumes when the client commits an offset after it. */
  #isTooLarge = false
  /** True if the client has committed offsets beyond the records sent, so the reader must seek forward. */
  #isMoved = false
  #isClosed = false
  #turnBytes = 0
  /** Time of the member's last poll or commit. */
  #activeAtMs = 0
  #onReleased: (() => void) | null = null
  #commits: Promise<void> = Promise.resolve()
  #cancelHeartbeat: (() => void) | null = null

  constructor(
    name: string,
    join: Omit<Join, 'kind'>,
    { credit, isUncommitted }: { credit: Credit | null; isUncommitted: boolean },
    outlet: MemberOutlet,
    context: PushContext,
  ) {
    this.name = name
    this.group = join.group
    this.member = join.member
    this.#join = join
    this.#credit = credit
    this.#isUncommitted = isUncommitted
    this.#outlet = outlet
    this.#context = context
    this.#groups = context.broker.groups
  }

  get isOpen(): boolean {
    return !this.#isClosed
  }

  /** Joins the group. Returns the member's generation, or the error if the group rejects the join. */
  async join(): Promise<number | Problem> {
    const joined = await this.#groups.join({ ...this.#join, takeOver: true })
    if (!('settings' in joined)) return this.#problemOf(joined)
    this.#isAtMostOnce = joined.settings.delivery === 'at-most-once'
    this.#pollMs = joined.member.pollMs
    this.#joinedGeneration = joined.member.joinedGeneration
    return joined.member.generation
  }

  /** Starts the read and heartbeat loops. Call it after the join response has been sent. */
  start(): void {
    void this.#guarded(this.#run())
    void this.#guarded(this.#stayAlive())
  }

  /** Wakes the read loop after the connection became writable, credit was granted, or a commit moved the position. */
  resume(): void {
    this.#poll?.session.cancelWait()
  }

  /**
   * Adds credit and reports the member as active. Returns false if the member does not use credit or the limit would be
   * exceeded.
   */
  grant(records: number, bytes: number): boolean {
    if (this.#credit === null || !this.#credit.grant(records, bytes)) return false
    this.#working()
    this.resume()
    return true
  }

  /**
   * Sends the current cursor as a heartbeat. If a read is in progress, the cursor is sent when the member is next idle.
   */
  beat(): void {
    if (this.#isClosed || !this.#outlet.isWritable) return
    this.#owesPosition = !this.#isResting
    if (this.#isResting) this.#outlet.sendPosition(this, this.#reader!.cursor)
  }

  /** Commits the client's offsets. Resolves to null on success, or to the error. */
  commit(op: CommitOp, caller: Caller): Promise<Problem | null> {
    const committing = this.#commitNow(op, caller)
    this.#commits = committing.then(
      () => {},
      () => {},
    )
    return committing
  }

  /** Releases the revoked partitions, after any commit in progress has finished. */
  async release(): Promise<void> {
    await this.#commits
    this.#onReleased?.()
  }

  /** Stops the member and cancels all of its waits. Called when the socket closes or the subscription ends. */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#cancelHeartbeat?.()
    this.#onReleased?.()
    this.resume()
  }

  /** Leaves the group. A static member keeps its partitions for `sessionMs`. */
  async leave(): Promise<void> {
    await this.#groups.leave(this.group, this.member, { generation: this.#joinedGeneration })
  }

  /** Fences this member because another socket or polling client has joined under the same name. */
  replaced(): void {
    if (this.#isClosed) return
    const { group, member } = this
    const detail = `Another process joined group "${group}" as member "${member}" and replaced this one`
    this.#outlet.fenced(this, new Problem('fenced', detail, { group, member, replaced: true }))
  }

  // --- Record delivery ---

  /**
   * The fields that identify this member in every group request. The generation is not checked, because the member has
   * only one connection.
   */
  get #ask(): { group: string; member: string; generation: null } {
    return { group: this.group, member: this.member, generation: null }
  }

  /** True if a chunk can be sent now. */
  get #mayTake(): boolean {
    return !this.#isTooLarge && this.#outlet.isWritable && (this.#credit === null || this.#credit.isLeft)
  }

  /**
   * Time at which the member must poll again to stay in the group. Infinity if it cannot receive or has uncommitted
   * records, because the client must then show progress.
   */
  get #pollAgainAtMs(): number {
    return this.#mayTake && !this.#holds.hasWork ? this.#activeAtMs + this.#pollMs / 3 : Number.POSITIVE_INFINITY
  }

  /** Polls in a loop. Each poll lasts until the assignment changes, and its partitions are read in the meantime. */
  async #run(): Promise<void> {
    while (!this.#isClosed) {
      const ask = { ...this.#ask, commit: [], owned: this.#holds.owned, waitMs: 0 }
      const poll = await this.#groups.poll(ask, this.#isUncommitted)
      const standing = 'session' in poll ? await this.#readThrough(poll) : poll
      if ('settings' in standing) await this.#letGo(standing)
      else await this.#refused(standing)
    }
  }

  /** Adopts the partitions of a poll, and notifies the client of those assigned or revoked since the previous poll. */
  #adopt({ membership, session }: MemberPoll): void {
    const { assigned, gone } = this.#holds.adopt(session.positions)
    const { generation } = membership.member
    this.#activeAtMs = this.#context.monotonicMs()
    if (this.#isClosed) return
    if (gone.length > 0) this.#outlet.sendRevoked(this, gone, generation)
    if (assigned.length > 0) this.#outlet.sendAssigned(this, assigned, generation)
  }

  /**
   * Reads and sends the records of one poll until the membership changes. Resolves to the new membership or an error.
   */
  async #readThrough(poll: MemberPoll): Promise<Standing> {
    // Revoked partitions must be released before any more records are read.
    if (poll.membership.member.revoke.length > 0) return poll.end()
    this.#poll = poll
    this.#adopt(poll)
    this.#readAgain(poll)
    while (!this.#isClosed && !poll.isChanged) {
      if (this.#isMoved) this.#readAgain(poll)
      const step = this.#mayTake ? await this.#reader!.next() : null
      if (this.#isClosed || poll.isChanged) break
      if (step === null) {
        if (this.#context.monotonicMs() >= this.#pollAgainAtMs) break
        await this.#rest(poll)
      } else if (this.#isMoved || !this.#mayTake) {
        // The connection became unwritable or a commit moved the position during the read, so discard the step and
        // reread it later.
        this.#readAgain(poll)
      } else if (step.kind === 'unit' && step.recordCount > 0) {
        if (this.#isAtMostOnce && this.#fits(step)) return this.#sendOnce(poll, step)
        if (this.#send(step)) this.#holds.sent()
        else this.#readAgain(poll)
        await this.#turn()
      } else if (step.kind === 'gone' && step.problem.code !== 'unknown-topic') {
        this.#outlet.sendEnd(this, step.problem)
      } else if (step.kind === 'gone') {
        // The topic was deleted. The coordinator will notice too, and the next poll will have a new assignment.
        await this.#context.sleep(AGAIN_MS)
      } else {
        this.#holds.passed()
        if (step.kind === 'reset') this.#outlet.sendReset(this, step)
        await this.#context.turn()
      }
    }
    this.#poll = null
    return poll.end()
  }

  /**
   * Creates a reader that starts after the last record sent. With `from: none`, missing records are an error, so the
   * reader does not skip them.
   */
  #readAgain({ session, tags, membership }: MemberPoll): void {
    this.#isMoved = false
    this.#holds.rewind()
    const key = `member ${this.group} ${this.member}`
    const jumps = membership.settings.from !== 'none'
    this.#reader = new UnitReader(this.#context.drafts, session, tags, { key, sub: this.name, jumps })
  }

  /** Sends a chunk with at-most-once delivery, by committing its end offsets first. */
  async #sendOnce(poll: MemberPoll, unit: Unit): Promise<Standing> {
    this.#poll = null
    const standing = await poll.sending()
    if (!('settings' in standing) || this.#isClosed) return standing
    this.#holds.settled()
    this.#send(unit)
    return standing
  }

  #fits(unit: Unit): boolean {
    return unit.bytesOf(unit.frame(this.name)) <= limits.SOCKET_FRAME_BYTES_MAX
  }

  /** Sends a chunk and deducts it from the credit. Returns false if it does not fit in a frame. */
  #send(unit: Unit): boolean {
    const bytes = this.#outlet.sendUnit(this, unit)
    this.#isTooLarge = bytes < 0
    if (this.#isTooLarge) return false
    this.#owesPosition = false
    this.#credit?.spend(unit.recordCount, bytes)
    this.#context.broker.traffic.fetched('ws', unit.topic, unit.recordCount, bytes)
    this.#turnBytes += bytes
    return true
  }

  /** Yields to the event loop if `BYTES_PER_TICK` bytes have been sent since the last yield. */
  async #turn(): Promise<void> {
    if (this.#turnBytes < TURN_BYTES) return
    this.#turnBytes = 0
    await this.#reader?.nextTurn()
  }

  /** Waits for records, or until the member must poll again to stay in the group. */
  async #rest({ session }: MemberPoll): Promise<void> {
    this.#isResting = true
    if (this.#owesPosition) this.beat()
    // Check the positions first, so that only newer records wake the session.
    session.ready()
    await session.wait(this.#pollAgainAtMs)
    this.#isResting = false
  }

  /**
   * Notifies the client of revoked partitions and waits until it releases them or the member is removed after
   * `rebalanceMs`. The new owners of those partitions wait for this.
   */
  async #letGo({ member }: Membership): Promise<void> {
    const places = this.#holds.revoke(member.revoke)
    if (places.length === 0 || this.#isClosed) return
    this.#outlet.sendRevoked(this, places, member.generation)
    if (!this.#holds.isRevokedDone) await new Promise<void>((resolve) => (this.#onReleased = resolve))
    this.#onReleased = null
    this.#holds.letGo()
  }

  // --- Client requests ---

  async #commitNow({ cursor = '', offsets = [] }: CommitOp, caller: Caller): Promise<Problem | null> {
    const said = cursor === '' ? [] : readCursor(cursor)
    if (said instanceof Problem) return said
    if (this.#join.topics.length > 1 && said.some(({ topicId }) => topicId === null)) {
      return Problem.at(
        '/cursor',
        'a cursor of the form partition.offset applies to a single topic; use a cursor that the broker sent',
      )
    }
    const unseen = caller.positionsRefusal(said, this.#context.broker.image)
    if (unseen !== null) return unseen
    for (const [i, { topic, partition, nextOffset: offset }] of offsets.entries()) {
      const topicId = this.#context.broker.image.topicNamed(topic)?.id
      if (topicId === undefined) return Problem.at(`/offsets/${i}/topic`, `topic "${topic}" does not exist`)
      said.push({ topicId, partition, offset, epoch: null })
    }
    const fresh = this.#holds.fresh(said)
    this.#activeAtMs = this.#context.monotonicMs()
    const answer = await this.#groups.commit({ ...this.#ask, offsets: fresh })
    if (answer.kind !== 'committed') {
      if (isFencing(answer)) await this.#refused(answer)
      return this.#problemOf(answer)
    }
    this.#isMoved ||= this.#holds.committed(fresh)
    this.#isTooLarge &&= !this.#isMoved
    if (this.#holds.isRevokedDone) this.#onReleased?.()
    this.resume()
    return null
  }

  /** Reports to the coordinator that the client is still active, at most four times per `pollMs`. */
  #working(): void {
    const now = this.#context.monotonicMs()
    if (now < this.#activeAtMs + this.#pollMs / 4) return
    this.#activeAtMs = now
    void this.#guarded(this.#groups.commit({ ...this.#ask, offsets: [] }))
  }

  // --- Group membership ---

  /**
   * Keeps one heartbeat request pending at the coordinator. It returns when the membership changes, or after 30
   * seconds.
   */
  async #stayAlive(): Promise<void> {
    while (!this.#isClosed) {
      const standing = await this.#groups.heartbeat(
        { ...this.#ask, owned: null },
        {
          deadlineMs: this.#context.monotonicMs() + HEARTBEAT_HELD_MS,
          onPark: (cancel) => {
            this.#cancelHeartbeat = cancel
          },
        },
      )
      if (!('settings' in standing)) await this.#refused(standing)
      else if (standing.member.joinedGeneration !== this.#joinedGeneration) this.replaced()
    }
  }

  /** Handles an error from the group by waiting before a retry, ending the subscription, or fencing the member. */
  async #refused(refusal: GroupsRefusal): Promise<void> {
    if (this.#isClosed) return
    switch (refusal.kind) {
      case 'closing':
        return this.close()
      case 'coordinator-loading':
      case 'unknown-outcome':
      case 'no-space':
      // With at-most-once delivery, the chunk was already committed or belongs to another member. The next poll
      // resolves this.
      case 'fenced':
      case 'not-held':
        return this.#context.sleep(AGAIN_MS)
      default:
        if (refusal.kind === 'unreadable' && this.#problemOf(refusal).body().retryable)
          return this.#context.sleep(AGAIN_MS)
        if (isFencing(refusal)) this.#outlet.fenced(this, this.#problemOf(refusal))
        else this.#outlet.sendEnd(this, this.#problemOf(refusal))
    }
  }

  #problemOf(refusal: GroupsRefusal): Problem {
    return problemOfMember(refusal, this.member, this.#context.broker.image)
  }

  /** Awaits a background task. An exception ends the subscription and is reported, instead of crashing the process. */
  async #guarded(running: Promise<unknown>): Promise<void> {
    try {
      await running
    } catch (error) {
      if (!this.#isClosed) this.#outlet.failed(this, error)
    }
  }
}

/** Returns true if the error means that the group has removed the member. */
function isFencing({ kind }: GroupsRefusal): boolean {
  return kind === 'unknown-member' || kind === 'unknown-group'
}
