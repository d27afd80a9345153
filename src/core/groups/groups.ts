// `broker.groups`: consumer groups as the edge sees them. Each call goes to the coordinator of its group, which has a machine on the log
// of one partition of `__groups`; every answer is committed before it is given.
//
// A call for a group that another broker coordinates is refused with `not-coordinator`, which names that broker. Passing requests on is
// the affair of the edge.

import { isName, limits, type TopicId } from '../base/index.ts'
import { GROUP_BEGUN_LEVEL, GROUPS_TOPIC, TRANSACTIONS_LEVEL } from '../cluster/index.ts'
import type { Timers } from '../timers/index.ts'
import type { Assignment, GroupView } from './machine/view.ts'
import type { ClaimOffsets, GroupCommand, GroupReply, Join, Membership, Poll, PutPlan } from './machine/commands.ts'
import type { GroupTopics } from './machine/state/topics.ts'
import type { Clock, Codec, Events } from '../ports/index.ts'
import {
  Coordinators,
  type CoordinatorsContext,
  type CoordinatorRefusal,
  type NotCoordinator,
  type Needed,
  neededAt,
  type NeededAsk,
  JournalPen,
} from '../coordinator/index.ts'
import { type FetchHost, FetchSession, UnreadTimes } from '../fetch/index.ts'
import type { TopicRoutes } from '../replicas/index.ts'
import type {
  CommitAsk,
  DescribedGroup,
  GroupsRefusal,
  GroupSummary,
  HoldAsk,
  MemberAsk,
  ResetAsk,
  ResetPlace,
  SettleAsk,
  Standing,
} from './asks.ts'
import { GroupCoordinator } from './group-coordinator.ts'
import { GroupLag } from './group-lag.ts'
import { topicsOf } from './group-topics.ts'
import { GroupTraffic } from './group-traffic.ts'
import { MemberPoll } from './member-poll.ts'
import { endOf, endsElsewhere } from './ends.ts'
import { placesOf, resetPlaces, withEnds } from './places.ts'
import { type HeldPositions, heldPositions } from './positions.ts'
import { type TransactionEnds, UndecidedOffsets } from './undecided.ts'
import type { GroupCommandSender, GroupPeerCommand, GroupPeerReplies } from './peer-commands.ts'

/** What groups need of the broker around them. */
export interface GroupsOptions extends CoordinatorsContext, TransactionEnds {
  nodeId: number
  fetchPath: FetchHost
  clock: Clock
  codec: Codec
  events: Events
  timers: Timers
  /** How long the offsets of a group without members are kept. */
  offsetsRetentionMs: number
  /** Whether this broker may answer as a leader. */
  hasLease: () => boolean
  /** Groups that have series of their own in the metrics. */
  trackedGroupsMax: number
  /** Asks the coordinator that is elsewhere. */
  askOther: GroupCommandSender
}

/** How long a heartbeat is held back while nothing changes, and how the wait is ended early. */
export interface Parking {
  /** Monotonic. */
  deadlineMs: number
  /** Called once with a function that ends the wait early, for a client that has gone. */
  onPark: (cancel: () => void) => void
}

/** The reply of a machine to one kind of command, without its refusals. */
type ReplyOf<Kind extends GroupReply['kind']> = Extract<GroupReply, { kind: Kind }>

export class Groups {
  readonly #routes: TopicRoutes
  readonly #hasLease: () => boolean
  readonly #fetchPath: FetchHost
  readonly #timers: Timers
  readonly #topics: GroupTopics
  readonly coordinators: Coordinators<GroupCoordinator>
  readonly #askOther: GroupCommandSender
  readonly #undecided: UndecidedOffsets
  /** What members have asked since the start, and how far groups are behind: for metrics. */
  readonly traffic = new GroupTraffic()
  readonly lag: GroupLag

  constructor(options: GroupsOptions) {
    const { nodeId, routes, fetchPath, clock, codec, events, timers, offsetsRetentionMs } = options
    this.#routes = routes
    this.#hasLease = options.hasLease
    this.#fetchPath = fetchPath
    this.#timers = timers
    this.#askOther = options.askOther
    this.#undecided = new UndecidedOffsets(options, (group, { producerId, producerEpoch }) =>
      this.settleHere({ group, producerId, producerEpoch, isCommitted: false }),
    )
    const topics = topicsOf(routes, nodeId)
    this.#topics = topics
    const { waiting } = fetchPath
    const times = new UnreadTimes(fetchPath)
    this.lag = new GroupLag({
      agesOf: (unread) => times.of(unread),
      routes,
      coordinators: () => this.coordinators.all(),
      endOf: (topicId, partition) =>
        routes.spans ? endOf(fetchPath, topicId, partition) : Promise.resolve({ kind: 'loading' }),
      clock,
      nowMs: () => timers.nowMs(),
      namesMax: options.trackedGroupsMax,
    })
    const pen = new JournalPen(codec, clock)
    const context = {
      clock,
      events,
      timers,
      waiting,
      pen,
      topics,
      offsetsRetentionMs,
      traffic: this.traffic,
      lag: this.lag,
      knowsBegun: () => routes.image.featureLevel >= GROUP_BEGUN_LEVEL,
      groupCount: () => this.#groupCount(),
      hasLease: options.hasLease,
      notCoordinator: (partition: number) => this.coordinators.notCoordinator(partition),
    }
    this.coordinators = new Coordinators(options, GROUPS_TOPIC, (replica) => new GroupCoordinator(replica, context))
  }

  /** Begins to load the groups of all partitions that this broker leads. Calls for a group wait until it is loaded. */
  start(): void {
    this.coordinators.start()
  }

  /** Called when a topic was made, has grown, retires partitions, or has another leader: its subscribers are divided anew. */
  topicChanged(topic: string): void {
    if (topic === GROUPS_TOPIC) this.coordinators.follow()
    else for (const coordinator of this.coordinators.all()) coordinator.refreshSubscribers(topic)
  }

  /** Called when a topic was deleted: every group drops its offsets of it, also a group that no longer subscribes it. */
  topicRemoved(): void {
    for (const coordinator of this.coordinators.all()) coordinator.refreshAll()
  }

  /** Takes no more work. Resolves when everything that was appended is committed or lost. */
  close(): Promise<void> {
    return this.coordinators.close()
  }

  /** Null: this broker is to coordinate the group, or `__groups` is not made yet. */
  elsewhere(group: string): NotCoordinator | null {
    return this.coordinators.elsewhere(group)
  }

  /** The other brokers that coordinate groups. */
  others(): { readonly addresses: readonly string[] } | NotCoordinator {
    return this.coordinators.others()
  }

  /** The partitions of `__groups`, each with its coordinator where that is another broker. */
  coordinated(): ReturnType<Coordinators<GroupCoordinator>['partitions']> {
    return this.coordinators.partitions()
  }

  /** What the groups in one partition of `__groups`, which this broker coordinates, still need of a topic. */
  neededHere(ask: NeededAsk): Promise<Needed | CoordinatorRefusal> {
    return neededAt(this.coordinators, this.#routes, ask)
  }

  /** Makes `__groups` where it is not there. Null: it is there now. */
  make(): Promise<GroupsRefusal | null> {
    return this.coordinators.make()
  }

  // --- members ---------------------------------------------------------------------------------------------------------

  /** Joins a member, and makes the group where there is none. `from: latest` first asks other leaders where their partitions end. */
  async join(ask: Omit<Join, 'kind'>): Promise<Standing> {
    // No broker coordinates it, so none is named that would.
    if (!isName(ask.group)) return { kind: 'invalid-name', field: 'group', name: ask.group }
    const coordinator = await this.coordinators.of(ask.group, true)
    if (coordinator !== null && 'kind' in coordinator) return coordinator
    for (const name of ask.topics) {
      const topic = this.#topicElsewhere(this.#routes.image.topicNamed(name)?.id)
      if (topic !== null) return { kind: 'held-elsewhere', group: ask.group, topic }
    }
    const from = ask.from ?? coordinator?.groups.get(ask.group)?.settings.from
    const ends =
      from === 'latest' && this.#routes.spans ? await endsElsewhere(this.#fetchPath, this.#topics, ask.topics) : null
    if (ends !== null && 'kind' in ends) return ends
    for (;;) {
      const reply = await this.#submit({ kind: 'join', ...ask, ...(ends === null ? null : { ends }) }, true)
      if (reply.kind !== 'pinning') return reply as Standing
    }
  }

  /**
   * Keeps a member alive without a poll. With `parking` the answer is held back until the member's standing changes, the deadline passes or
   * the client goes; the member counts as alive all that time.
   */
  async heartbeat(ask: MemberAsk & { owned: Assignment | null }, parking: Parking | null): Promise<Standing> {
    const waitMs = parking === null ? 0 : Math.max(0, Math.ceil(parking.deadlineMs - this.#timers.nowMs()))
    const told = await this.#ask({ kind: 'heartbeat', ...ask, waitMs }, 'alive')
    if (told.kind !== 'alive' || parking === null || waitMs === 0) return told
    // A generation that the member has not heard of is told at once.
    if (ask.generation !== null && ask.generation !== told.member.generation) {
      this.touch(told)
      return told
    }
    const coordinator = this.coordinators.led(ask.group)
    if (coordinator === null) return told
    const watcher = coordinator.watch(told)
    if (!watcher.isChanged) await this.#fetchPath.waiting.wait([watcher.room], parking.deadlineMs, parking.onPark)
    watcher.end()
    if (watcher.isChanged || !this.#hasLease()) return this.standingOf(told)
    this.touch(told)
    return told
  }

  /**
   * In one decision the member is alive, commits what it names and has dropped what it was to drop. Resolves to a session over the
   * partitions it holds, each at its committed offset. The caller ends the poll.
   */
  async poll(
    ask: MemberAsk & Pick<Poll, 'commit' | 'owned' | 'transaction' | 'waitMs'>,
    isUncommitted = false,
  ): Promise<MemberPoll | GroupsRefusal> {
    const reply = await this.#ask({ kind: 'poll', ...ask }, 'polled')
    if (reply.kind !== 'polled') return reply
    const coordinator = this.coordinators.led(ask.group)
    if (coordinator === null) return this.coordinators.refusalOf(ask.group)
    for (const { topicId } of reply.positions) {
      const topic = this.#topicElsewhere(topicId)
      if (topic !== null) return { kind: 'held-elsewhere', group: ask.group, topic }
    }
    for (const { transaction, isOwn } of reply.undecided) void this.#undecided.press(ask.group, transaction, isOwn)
    const watcher = coordinator.watch(reply, reply.undecided)
    const held = await this.#heldPositions(reply, isUncommitted)
    if (!('positions' in held)) {
      watcher.end()
      return held
    }
    const session = new FetchSession(this.#fetchPath, held.positions, [], false, watcher.room)
    return new MemberPoll(this, reply, watcher, session, ask.waitMs > 0)
  }

  /** The positions of a poll. Where a log was cut below a committed offset, the place of the cut is committed first. */
  async #heldPositions(
    polled: Extract<GroupReply, { kind: 'polled' }>,
    isUncommitted: boolean,
  ): Promise<HeldPositions | GroupsRefusal> {
    const held = await heldPositions(this.#fetchPath, polled, isUncommitted)
    if (!('positions' in held) || held.cut.length === 0) return held
    const { group, member } = polled
    const { member: name, generation } = member
    const reply = await this.commit({ group, member: name, generation, offsets: held.cut })
    return reply.kind === 'committed' ? held : reply
  }

  /** Removes a member. A static one keeps its place for the session. */
  leave(
    group: string,
    member: string,
    more: Pick<Join, 'by'> & { generation?: number } = {},
  ): Promise<{ kind: 'left' } | GroupsRefusal> {
    return this.#ask({ kind: 'leave', group, member, ...more }, 'left')
  }

  /** Divides the partitions as the member says that was named leader. */
  plan(ask: Omit<PutPlan, 'kind'>): Promise<{ kind: 'planned'; epoch: number } | GroupsRefusal> {
    return this.#ask({ kind: 'put-plan', ...ask }, 'planned')
  }

  /** How a member stands now. */
  standingOf({ group, member: { member } }: Membership): Promise<Standing> {
    return this.#ask({ kind: 'heartbeat', group, member, generation: null, owned: null, waitMs: 0 }, 'alive')
  }

  /** For polls: whether this broker may still answer for its groups. */
  hasLease(): boolean {
    return this.#hasLease()
  }

  /** Starts the session of a member whose held-back answer goes out now. The result is not waited for. */
  touch({ group, member: { member } }: Membership): void {
    void this.#ask({ kind: 'touch', group, member }, 'touched')
  }

  // --- offsets ---------------------------------------------------------------------------------------------------------

  /** Commits offsets for a member; or, with `member` null, for a group without members, which is made where there is none. */
  commit(ask: CommitAsk): Promise<{ kind: 'committed' } | GroupsRefusal> {
    return this.#ask({ kind: 'commit', ...ask }, 'committed', ask.member === null)
  }

  /**
   * Commits offsets in a transaction: they are checked as in `commit`, and pending until the transaction is settled in the group. To be
   * registered in the transaction before, so that it is settled whatever becomes of this call.
   */
  async hold(ask: HoldAsk): Promise<{ kind: 'held' } | GroupsRefusal> {
    if (!isName(ask.group)) return { kind: 'invalid-name', field: 'group', name: ask.group }
    if (!this.#knowsTransactions) return { kind: 'coordinator-loading' }
    // Who coordinates the group is known only once there is a topic for groups.
    const unmade = ask.member === null ? await this.make() : null
    if (unmade !== null) return unmade
    const elsewhere = this.elsewhere(ask.group)
    return elsewhere === null ? this.holdHere(ask) : this.#askOther(elsewhere, { ...ask, kind: 'hold' })
  }

  /** The transaction is decided: what it has pending in the group is committed, or dropped. Repeatable; to be repeated until it is done. */
  async settle(ask: SettleAsk): Promise<{ kind: 'settled' } | GroupsRefusal> {
    if (!this.#knowsTransactions) return { kind: 'coordinator-loading' }
    const elsewhere = this.elsewhere(ask.group)
    return elsewhere === null ? this.settleHere(ask) : this.#askOther(elsewhere, { ...ask, kind: 'settle' })
  }

  /** Handles a command from another broker. */
  handlePeerCommand(command: GroupPeerCommand): Promise<GroupPeerReplies[GroupPeerCommand['kind']]> {
    return command.kind === 'hold' ? this.holdHere(command) : this.settleHere(command)
  }

  /** The same for groups that this broker coordinates: what other brokers ask of it. */
  async holdHere(ask: HoldAsk): Promise<{ kind: 'held' } | GroupsRefusal> {
    if (!this.#knowsTransactions) return { kind: 'coordinator-loading' }
    return this.#ask({ ...ask, kind: 'commit' }, 'held', ask.member === null)
  }

  settleHere(ask: SettleAsk): Promise<{ kind: 'settled' } | GroupsRefusal> {
    return this.#ask({ ...ask, kind: 'settle' }, 'settled', true)
  }

  /** Commits what a poll is about to send, for at-most-once delivery. */
  claim(command: ClaimOffsets): Promise<{ kind: 'claimed' } | GroupsRefusal> {
    return this.#ask(command, 'claimed')
  }

  /** Sets the offsets of a group without members to a place. A dry run tells what would be set. */
  async reset(ask: ResetAsk): Promise<{ places: readonly ResetPlace[] } | GroupsRefusal> {
    const { group } = ask
    const reply = await this.#ask({ kind: 'describe', group }, 'described')
    if (reply.kind !== 'described') return reply
    const members = reply.group.members.size
    if (members > 0) return { kind: 'group-not-empty', group, members }
    for (const { topicId } of ask.only ?? reply.offsets) {
      const topic = this.#topicElsewhere(topicId)
      if (topic !== null) return { kind: 'held-elsewhere', group, topic }
    }
    const { isMeant = () => true } = ask
    const known = placesOf(this.#routes, this.#topics, reply).filter(({ topic }) => isMeant(topic))
    if (ask.only === null && known.length === 0) return { kind: 'nothing-to-reset', group }
    const places = await resetPlaces(this.#fetchPath, known, ask)
    if ('kind' in places) return places
    if (ask.dryRun) return { places }
    for (let at = 0; at < places.length; at += limits.COMMIT_OFFSETS_MAX) {
      const offsets = places.slice(at, at + limits.COMMIT_OFFSETS_MAX)
      const committed = await this.commit({ group, member: null, generation: null, offsets })
      if (committed.kind !== 'committed') return committed
    }
    return { places }
  }

  /** Of a topic that no member subscribes; of all its partitions where `partition` is null. Resolves to how many there were. */
  async deleteOffsets(
    group: string,
    topicId: TopicId,
    partition: number | null,
  ): Promise<{ kind: 'offsets-deleted'; count: number } | GroupsRefusal> {
    for (let count = 0; ;) {
      const reply = await this.#ask({ kind: 'delete-offsets', group, topicId, partition }, 'offsets-deleted')
      if (reply.kind !== 'offsets-deleted') return reply
      count += reply.count
      if (reply.offsetsLeft === 0) return { kind: 'offsets-deleted', count }
    }
  }

  /** The groups that this broker coordinates, as they are at present. */
  *present(): Iterable<GroupView> {
    for (const { groups } of this.coordinators.all()) yield* groups.values()
  }

  // --- groups ----------------------------------------------------------------------------------------------------------

  /** Of the groups that this broker coordinates, by name. */
  async list(): Promise<readonly GroupSummary[] | GroupsRefusal> {
    const summaries: GroupSummary[] = []
    for (const read of await Promise.all([...this.coordinators.all()].map((coordinator) => coordinator.view()))) {
      if (!('view' in read)) return read
      for (const { name, state, members } of read.view.groups.values()) {
        summaries.push({ group: name, state, members: members.size })
      }
    }
    return summaries.sort((a, b) => (a.group < b.group ? -1 : 1))
  }

  /** A group, its members, and where it stands in every partition that it subscribes, holds or has committed. */
  async describe(group: string): Promise<DescribedGroup | GroupsRefusal> {
    const reply = await this.#ask({ kind: 'describe', group }, 'described')
    if (reply.kind !== 'described') return reply
    const places = placesOf(this.#routes, this.#topics, reply)
    return { group: reply.group, places: this.#routes.spans ? await withEnds(this.#fetchPath, places) : places }
  }

  /** Deletes a group without members and its offsets, in as many decisions as that takes. */
  async delete(group: string): Promise<{ kind: 'deleted' } | GroupsRefusal> {
    for (;;) {
      const reply = await this.#submit({ kind: 'delete-group', group }, false)
      if (reply.kind !== 'deleting') return reply as { kind: 'deleted' } | GroupsRefusal
    }
  }

  /** The name of the topic when another broker leads any of it, and this one cannot read it there. */
  #topicElsewhere(topicId: TopicId | undefined): string | null {
    return topicId === undefined || this.#routes.spans ? null : this.#routes.ledByOther(topicId)
  }

  /** Whether every broker can read what a transaction leaves in a group. Where there are transactions already, this one is behind. */
  get #knowsTransactions(): boolean {
    return this.#routes.image.featureLevel >= TRANSACTIONS_LEVEL
  }

  #groupCount(): number {
    let count = 0
    for (const coordinator of this.coordinators.all()) count += coordinator.groupCount
    return count
  }

  /** Submits a command whose reply is of one kind: a machine gives that reply or a refusal. */
  async #ask<Kind extends GroupReply['kind']>(
    command: GroupCommand & { group: string },
    _kind: Kind,
    mayMake = false,
  ): Promise<ReplyOf<Kind> | GroupsRefusal> {
    return (await this.#submit(command, mayMake)) as ReplyOf<Kind> | GroupsRefusal
  }

  async #submit(command: GroupCommand & { group: string }, mayMake: boolean): Promise<GroupReply | GroupsRefusal> {
    const coordinator = await this.coordinators.of(command.group, mayMake)
    if (coordinator === null) return { kind: 'unknown-group', group: command.group }
    if (!(coordinator instanceof GroupCoordinator)) return coordinator
    const reply = await coordinator.submit(command)
    if (reply.kind === 'offsets-pending') void this.#undecided.press(reply.group, reply.transaction, true)
    return reply
  }
}
