// A socket as a member of a group. The partitions assigned to it are read and pushed, its commits are stored, and a partition that is
// revoked goes to another member only after this one has released it. The member stays in the group while its socket is open; while
// it has uncommitted records in hand it must also commit, or grant credit, within `pollMs`.
//
// It reads as one long poll over the partitions it holds. When its assignment changes, that poll ends and the next one continues behind
// what was sent. With at-most-once delivery every unit is a poll of its own, whose end is committed before the unit is sent.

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

/** The bytes that are sent before other connections have their turn. */
const TURN_BYTES = 256 * 1024
/** How long the group holds back its answer to a heartbeat. The member counts as alive all that time. */
const HEARTBEAT_HELD_MS = 30_000
/** The pause before a coordinator that was not available is asked again. */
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
  /** True while the member waits for records: everything before the reader's cursor has been sent. */
  #isResting = false
  #owesPosition = false
  /** The next record fits no frame. Reading resumes when the client commits an offset behind it. */
  #isTooLarge = false
  /** The client has committed offsets beyond what was sent, so reading has to move forward. */
  #isMoved = false
  #isClosed = false
  #turnBytes = 0
  /** When the group last heard a poll or a commit of this member. */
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

  /** Returns the generation of the membership, or why the group refused it. */
  async join(): Promise<number | Problem> {
    const joined = await this.#groups.join({ ...this.#join, takeOver: true })
    if (!('settings' in joined)) return this.#problemOf(joined)
    this.#isAtMostOnce = joined.settings.delivery === 'at-most-once'
    this.#pollMs = joined.member.pollMs
    this.#joinedGeneration = joined.member.joinedGeneration
    return joined.member.generation
  }

  /** Begins to read and to stay alive, once the join has been answered. */
  start(): void {
    void this.#guarded(this.#run())
    void this.#guarded(this.#stayAlive())
  }

  /** Ends a rest: the connection is writable again, credit was granted, or a commit moved the position. */
  resume(): void {
    this.#poll?.session.cancelWait()
  }

  /** Credit is also a sign that the client is at work. */
  grant(records: number, bytes: number): boolean {
    if (this.#credit === null || !this.#credit.grant(records, bytes)) return false
    this.#working()
    this.resume()
    return true
  }

  /** Tells the position while the member rests; while it reads, the position is owed until it rests. */
  beat(): void {
    if (this.#isClosed || !this.#outlet.isWritable) return
    this.#owesPosition = !this.#isResting
    if (this.#isResting) this.#outlet.sendPosition(this, this.#reader!.cursor)
  }

  /** Returns null when the offsets are committed. */
  commit(op: CommitOp, caller: Caller): Promise<Problem | null> {
    const committing = this.#commitNow(op, caller)
    this.#commits = committing.then(
      () => {},
      () => {},
    )
    return committing
  }

  /** The client no longer works on revoked partitions; commits that are under way finish first. */
  async release(): Promise<void> {
    await this.#commits
    this.#onReleased?.()
  }

  /** Called when the socket closes or the subscription ends. Every wait ends with it. */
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

  /** Called when another socket, or a process that polls, has joined under the same name. */
  replaced(): void {
    if (this.#isClosed) return
    const { group, member } = this
    const detail = `Another process joined group "${group}" as member "${member}" and replaced this one`
    this.#outlet.fenced(this, new Problem('fenced', detail, { group, member, replaced: true }))
  }

  // --- what it is given ------------------------------------------------------------------------------------------------

  /** What every call to the group names. The generation is not checked, because this member has only one connection. */
  get #ask(): { group: string; member: string; generation: null } {
    return { group: this.group, member: this.member, generation: null }
  }

  /** Whether a unit could be sent now. */
  get #mayTake(): boolean {
    return !this.#isTooLarge && this.#outlet.isWritable && (this.#credit === null || this.#credit.isLeft)
  }

  /** When a member without uncommitted records polls again, to stay in the group. Infinite while it has some: it has to commit. */
  get #pollAgainAtMs(): number {
    return this.#mayTake && !this.#holds.hasWork ? this.#activeAtMs + this.#pollMs / 3 : Number.POSITIVE_INFINITY
  }

  /** Polls again and again. Each poll lasts until the assignment changes, and its partitions are read meanwhile. */
  async #run(): Promise<void> {
    while (!this.#isClosed) {
      const ask = { ...this.#ask, commit: [], owned: this.#holds.owned, waitMs: 0 }
      const poll = await this.#groups.poll(ask, this.#isUncommitted)
      const standing = 'session' in poll ? await this.#readThrough(poll) : poll
      if ('settings' in standing) await this.#letGo(standing)
      else await this.#refused(standing)
    }
  }

  /** Takes over the partitions of a poll, and tells the client what came and what went since the poll before. */
  #adopt({ membership, session }: MemberPoll): void {
    const { assigned, gone } = this.#holds.adopt(session.positions)
    const { generation } = membership.member
    this.#activeAtMs = this.#context.monotonicMs()
    if (this.#isClosed) return
    if (gone.length > 0) this.#outlet.sendRevoked(this, gone, generation)
    if (assigned.length > 0) this.#outlet.sendAssigned(this, assigned, generation)
  }

  /** Reads the partitions of one poll until the member's standing changes. Resolves to how it stands then. */
  async #readThrough(poll: MemberPoll): Promise<Standing> {
    // More partitions are revoked. They are released before anything else is read.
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
        // While this step was read the connection filled up, or a commit moved the position: it is read again later.
        this.#readAgain(poll)
      } else if (step.kind === 'unit' && step.recordCount > 0) {
        if (this.#isAtMostOnce && this.#fits(step)) return this.#sendOnce(poll, step)
        if (this.#send(step)) this.#holds.sent()
        else this.#readAgain(poll)
        await this.#turn()
      } else if (step.kind === 'gone' && step.problem.code !== 'unknown-topic') {
        this.#outlet.sendEnd(this, step.problem)
      } else if (step.kind === 'gone') {
        // The group learns of the deleted topic too, and the next poll has another assignment.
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

  /** Reads on behind what was sent. A group with `from: none` wants to be refused where records are gone, so its reader does not jump. */
  #readAgain({ session, tags, membership }: MemberPoll): void {
    this.#isMoved = false
    this.#holds.rewind()
    const key = `member ${this.group} ${this.member}`
    const jumps = membership.settings.from !== 'none'
    this.#reader = new UnitReader(this.#context.drafts, session, tags, { key, sub: this.name, jumps })
  }

  /** At most once: the end of the unit is committed before the unit is sent. */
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

  /** Returns false when the unit fits no frame. */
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

  /** Lets other connections have their turn after so many bytes. */
  async #turn(): Promise<void> {
    if (this.#turnBytes < TURN_BYTES) return
    this.#turnBytes = 0
    await this.#reader?.nextTurn()
  }

  /** Waits for records, or until the member has to poll again to stay in the group. */
  async #rest({ session }: MemberPoll): Promise<void> {
    this.#isResting = true
    if (this.#owesPosition) this.beat()
    // Looking at the positions first makes sure that only later records wake the session.
    session.ready()
    await session.wait(this.#pollAgainAtMs)
    this.#isResting = false
  }

  /** Waits until the client has released the revoked partitions, or the group's `rebalanceMs` has passed. Other members wait for this. */
  async #letGo({ member }: Membership): Promise<void> {
    const places = this.#holds.revoke(member.revoke)
    if (places.length === 0 || this.#isClosed) return
    this.#outlet.sendRevoked(this, places, member.generation)
    if (!this.#holds.isRevokedDone) await new Promise<void>((resolve) => (this.#onReleased = resolve))
    this.#onReleased = null
    this.#holds.letGo()
  }

  // --- what the client says --------------------------------------------------------------------------------------------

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

  /** Tells the group, at most four times per `pollMs`, that the client is still at work. */
  #working(): void {
    const now = this.#context.monotonicMs()
    if (now < this.#activeAtMs + this.#pollMs / 4) return
    this.#activeAtMs = now
    void this.#guarded(this.#groups.commit({ ...this.#ask, offsets: [] }))
  }

  // --- its place in the group ------------------------------------------------------------------------------------------

  /** Keeps a heartbeat at the group at all times. It is answered when something changes, or after half a minute. */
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

  /** What becomes of the member when the group refuses a call: it tries again, ends, or is closed as fenced. */
  async #refused(refusal: GroupsRefusal): Promise<void> {
    if (this.#isClosed) return
    switch (refusal.kind) {
      case 'closing':
        return this.close()
      case 'coordinator-loading':
      case 'unknown-outcome':
      case 'no-space':
      // A unit for at-most-once delivery was committed already, or belongs to another member. The next poll says which.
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

  /** An exception in a background loop ends the subscription and is reported, instead of ending the process. */
  async #guarded(running: Promise<unknown>): Promise<void> {
    try {
      await running
    } catch (error) {
      if (!this.#isClosed) this.#outlet.failed(this, error)
    }
  }
}

/** Whether the refusal means that the group has removed the member. */
function isFencing({ kind }: GroupsRefusal): boolean {
  return kind === 'unknown-member' || kind === 'unknown-group'
}
