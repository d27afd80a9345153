// Implements `broker.queues`, the queue API used by the edge. A queue belongs to one topic and is coordinated by the
// leader of the `__queues` partition that its name hashes to. That broker reads the topic, locally or remotely, and
// delivers its records.
//
// A call for a queue that another broker coordinates fails with `not-coordinator`, which identifies that broker. The
// edge is responsible for forwarding the request.

import { Budget, isInternalName, isName, limits } from '../base/index.ts'
import { QUEUE_ORDER_LEVEL, QUEUES_LEVEL, QUEUES_TOPIC, TTL_LEVEL } from '../cluster/index.ts'
import type { Timers } from '../timers/index.ts'
import type { Clock, Codec, Events, Random } from '../ports/index.ts'
import type { QueueCommand, QueueName, QueueReply, QueueView, SettleDead } from './machine/commands.ts'
import { queueKey } from './machine/queue-machine.ts'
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
import { type FetchPath, type FetchHost, UnreadTimes } from '../fetch/index.ts'
import { endOf } from '../groups/index.ts'
import { TopicRoute, type TopicRoutes } from '../replicas/index.ts'
import type { ProducePath } from '../produce/index.ts'
import type { Schedules } from '../schedules/index.ts'
import type { Transactions } from '../transactions/index.ts'
import {
  type AppendedRange,
  type Delivery,
  type DescribedPlace,
  type DescribedQueue,
  type HeldPart,
  type LookAsk,
  type PutAsk,
  type QueueAddress,
  type QueueStart,
  type QueuesRefusal,
  type ReceiveAsk,
  type SettleAsk,
  needs,
} from './asks.ts'
import { type AskedCoordinators, DoneTrimmer } from './done-trimmer.ts'
import { newLeaseName } from './lease-name.ts'
import { type DeadRange, QueueCoordinator } from './queue-coordinator.ts'
import { topicsOf } from './queue-topics.ts'
import type { QueueCommandSender } from './peer-commands.ts'

/** The broker services that the queue service depends on. */
export interface QueuesOptions extends CoordinatorsContext {
  readonly producePath: ProducePath
  readonly transactions: Transactions
  readonly schedules: Schedules
  readonly createTopic: (name: string) => Promise<unknown>
  readonly fetchPath: FetchHost & Pick<FetchPath, 'trim'>
  readonly groups: AskedCoordinators
  readonly askOther: QueueCommandSender
  readonly clock: Clock
  readonly codec: Codec
  readonly events: Events
  readonly timers: Timers
  readonly random: Random
  /** Whether this broker holds the lease that allows it to respond as a leader. */
  readonly hasLease: () => boolean
}

type ReplyOf<Kind extends QueueReply['kind']> = Extract<QueueReply, { kind: Kind }>

export class Queues {
  readonly #routes: TopicRoutes
  readonly #fetchPath: FetchHost
  readonly #random: Random
  readonly #timers: Timers
  readonly #coordinators: Coordinators<QueueCoordinator>
  readonly #trimmer: DoneTrimmer
  /** Caches append times for metrics, which request the same offsets repeatedly. */
  readonly #times: UnreadTimes

  constructor(options: QueuesOptions) {
    const { routes, fetchPath, clock, codec } = options
    this.#routes = routes
    this.#fetchPath = fetchPath
    this.#random = options.random
    this.#timers = options.timers
    this.#times = new UnreadTimes(fetchPath)
    this.#trimmer = new DoneTrimmer({
      queues: this,
      groups: options.groups,
      askOther: options.askOther,
      timers: options.timers,
      trim: async (topicId, partition, beforeOffset) => {
        const topic = routes.image.topicById(topicId)
        return topic === null || 'logStartOffset' in (await fetchPath.trim(topic.name, partition, beforeOffset))
      },
    })
    const context = {
      ...options,
      trimmer: this.#trimmer,
      pen: new JournalPen(codec, clock),
      readAhead: new Budget('records read ahead by queues', limits.QUEUE_AHEAD_BYTES_MAX),
      topics: topicsOf(routes),
      queueCount: () => this.#queueCount(),
      notCoordinator: (partition: number) => this.#coordinators.notCoordinator(partition),
    }
    this.#coordinators = new Coordinators(options, QUEUES_TOPIC, (replica) => new QueueCoordinator(replica, context))
  }

  /**
   * Starts loading the queues of all `__queues` partitions that this broker leads. Calls for a queue wait until it is
   * loaded.
   */
  start(): void {
    this.#coordinators.start()
  }

  /** Called when a topic is created, gains or retires partitions, or changes leaders. */
  topicChanged(topic: string): void {
    if (topic === QUEUES_TOPIC) this.#coordinators.follow()
    else this.topicRemoved()
  }

  topicRemoved(): void {
    for (const coordinator of this.#coordinators.all()) coordinator.refresh()
  }

  /** Stops accepting commands. Resolves when every appended record is committed or lost. */
  close(): Promise<void> {
    this.#trimmer.close()
    return this.#coordinators.close()
  }

  /**
   * Returns a `not-coordinator` error if another broker coordinates the queue. Returns null if this broker does, or if
   * the topic or `__queues` does not exist.
   */
  elsewhere(address: QueueAddress): NotCoordinator | null {
    const name = this.#nameOf(address)
    return 'kind' in name ? null : this.#coordinators.elsewhere(queueKey(name))
  }

  /** Returns the addresses of the other brokers that coordinate queues. */
  others(): { readonly addresses: readonly string[] } | NotCoordinator {
    return this.#coordinators.others()
  }

  /** Lists the partitions of `__queues`, each with its coordinator if that is another broker. */
  coordinated(): ReturnType<Coordinators<QueueCoordinator>['partitions']> {
    return this.#coordinators.partitions()
  }

  /**
   * Returns the offsets of a topic that are still required by the queues in one locally coordinated partition of
   * `__queues`.
   */
  neededHere(ask: NeededAsk): Promise<Needed | CoordinatorRefusal> {
    return neededAt(this.#coordinators, this.#routes, ask)
  }

  /** Creates `__queues` if it does not exist. Resolves to null on success. */
  async make(): Promise<QueuesRefusal | null> {
    const { featureLevel } = this.#routes.image
    return featureLevel < QUEUES_LEVEL ? needs(featureLevel, QUEUES_LEVEL) : this.#coordinators.make()
  }

  // --- queues --------------------------------------------------------------------------------------------------------

  /** Creates a queue, or updates the given settings of an existing one. */
  async put(ask: PutAsk): Promise<{ readonly isNew: boolean; readonly queue: DescribedQueue } | QueuesRefusal> {
    const name = this.#nameOf(ask)
    if ('kind' in name) return name
    if (!isName(name.queue)) return { kind: 'invalid-name', field: 'queue', name: name.queue }
    // Workers declare their queue on every start. Reading the current settings avoids contacting other brokers if
    // nothing changes.
    const known = await this.#submit(name, { kind: 'describe', ...name })
    const was = known.kind === 'described' ? known.view.settings.deleteDone : null
    const unfit = await this.#unfit(name, ask.settings, was)
    if (unfit !== null) return unfit
    const starts = await this.#startsOf(ask)
    if ('kind' in starts) return starts
    const unmade = await this.make()
    if (unmade !== null) return unmade
    const { settings, deadLetterIfNew } = ask
    const put = { kind: 'put-queue', ...name, settings, deadLetterIfNew, starts } as const
    for (;;) {
      const reply = await this.#submit(name, put)
      if (reply.kind === 'put') {
        const { isNew, view } = reply
        const { deleteDone } = view.settings
        const isChecked = this.#routes.image.featureLevel >= QUEUE_ORDER_LEVEL
        const isOther = isChecked && (isNew || (was !== null && was !== deleteDone))
        const differing = isOther ? await this.#trimmer.differing(name, deleteDone) : null
        if (differing?.kind !== 'queue-differs') return { isNew, queue: await this.#described(view) }
        // Two coordinators made conflicting changes concurrently. Each checks again after its own write, so at least
        // one sees the conflict and rolls back.
        if (isNew) await this.delete(ask)
        else if (was !== null) await this.#submit(name, { ...put, settings: { deleteDone: was } })
        return differing
      }
      if (reply.kind !== 'deleting' && reply.kind !== 'deleted') return reply as QueuesRefusal
    }
  }

  /** Checks the settings against the feature level and the topic's other queues. Returns null if they are valid. */
  async #unfit(
    name: QueueName,
    { order, deleteDone, deadLetterExpired }: PutAsk['settings'],
    was: boolean | null,
  ): Promise<QueuesRefusal | null> {
    const { featureLevel } = this.#routes.image
    if (deadLetterExpired === true && featureLevel < TTL_LEVEL) return needs(featureLevel, TTL_LEVEL)
    if (featureLevel < QUEUE_ORDER_LEVEL) {
      return order === 'key' || deleteDone === true ? needs(featureLevel, QUEUE_ORDER_LEVEL) : null
    }
    if (was !== null && (deleteDone ?? was) === was) return null
    return this.#trimmer.differing(name, deleteDone ?? false)
  }

  async describe(address: QueueAddress): Promise<DescribedQueue | QueuesRefusal> {
    const reply = await this.#ask(address, (name) => ({ kind: 'describe', ...name }), 'described')
    return reply.kind === 'described' ? this.#described(reply.view) : reply
  }

  /** Lists the queues of a topic that this broker coordinates, sorted by name. */
  async list(topic: string): Promise<readonly DescribedQueue[] | QueuesRefusal> {
    const name = this.#nameOf({ topic, queue: '' })
    if ('kind' in name) return name
    const queues: DescribedQueue[] = []
    for (const coordinator of this.#coordinators.all()) {
      const reply = await coordinator.submit({ kind: 'list', topicId: name.topicId })
      if (reply.kind !== 'listed') return reply as QueuesRefusal
      for (const view of reply.views) queues.push(await this.#described(view))
    }
    return queues.sort((a, b) => (a.queue < b.queue ? -1 : 1))
  }

  /** Number of queues that this broker coordinates. */
  get count(): number {
    return this.#queueCount()
  }

  /** Yields the current views of the queues that this broker coordinates. */
  *present(): Iterable<QueueView> {
    for (const coordinator of this.#coordinators.all()) yield* coordinator.views()
  }

  /**
   * Returns the time at which the earliest lease or backoff in these partitions ends. Returns null if there is none or
   * the queue is not coordinated locally.
   */
  async firstEnd(name: QueueName, partitions: readonly number[]): Promise<number | null> {
    return (await this.#coordinators.led(queueKey(name))?.firstEnd(name, partitions)) ?? null
  }

  /** Describes local queues for metrics, stopping before their total partition count exceeds `partitionsMax`. */
  async measure(partitionsMax: number): Promise<readonly (DescribedQueue & { readonly topic: string })[]> {
    const measured: (CountedQueue & { readonly topic: string })[] = []
    let partitions = 0
    for (const view of this.present()) {
      const topic = this.#routes.image.topicById(view.topicId)
      if (topic === null) continue
      partitions += topic.partitions.length
      if (partitions > partitionsMax) break
      measured.push({ ...(await this.#counted(view)), topic: topic.name })
    }
    return this.#aged(measured, this.#times)
  }

  /** Deletes a queue, after waiting for its dead records to be copied to the dead-letter topic. */
  async delete(address: QueueAddress): Promise<{ kind: 'deleted' } | QueuesRefusal> {
    const deadlineMs = this.#timers.nowMs() + COPIED_MS
    for (;;) {
      const reply = await this.#ask(address, (name) => ({ kind: 'delete-queue', ...name }), 'deleted', 'deleting')
      if (reply.kind === 'uncopied' && (await this.#wait(deadlineMs))) continue
      if (reply.kind !== 'deleting') return reply
    }
  }

  // --- records -------------------------------------------------------------------------------------------------------

  /** Leases records to a receiver. Resolves when the leases are committed or the wait times out. */
  async receive(address: QueueAddress, ask: ReceiveAsk): Promise<Delivery | QueuesRefusal> {
    const name = this.#nameOf(address)
    if ('kind' in name) return name
    const coordinator = await this.#coordinators.of(queueKey(name), false)
    if (coordinator === null) return { kind: 'unknown-queue', ...name }
    return coordinator instanceof QueueCoordinator ? coordinator.receive(name, ask) : coordinator
  }

  /** Reads unacknowledged records without leasing them. */
  async look(ask: LookAsk): Promise<{ readonly parts: readonly HeldPart[] } | QueuesRefusal> {
    const described = await this.#ask(ask, (name) => ({ kind: 'describe', ...name }), 'described')
    if (described.kind !== 'described') return described
    const { view } = described
    const coordinator = this.#coordinators.led(queueKey(view))
    const route = this.#fetchPath.route(view.topicId)
    if (coordinator === null) return this.#coordinators.refusalOf(queueKey(view))
    if (route === null) return { kind: 'unreadable', refusal: { kind: 'loading' } }
    return { parts: await coordinator.look(route, view, ask) }
  }

  /**
   * Settles receipts. Resolves to the indexes of those whose lease no longer holds the record. All others were settled.
   */
  async settle(ask: SettleAsk): Promise<{ readonly lost: readonly number[] } | QueuesRefusal> {
    const { receipts, settlement } = ask
    const lost: number[] = []
    for (let at = 0; at < receipts.length;) {
      const settling = { timer: newLeaseName(this.#random), receipts: receipts.slice(at), settlement }
      const reply = await this.#ask(ask, (name) => ({ kind: 'settle', ...name, ...settling }), 'settled')
      if (reply.kind !== 'settled') return reply
      for (const i of reply.lost) lost.push(at + i)
      at += reply.count
    }
    return { lost }
  }

  /**
   * Redrives dead records with their attempts reset, or discards them, once they are in the dead-letter topic. Resolves
   * to the number settled and whether more remain.
   */
  async settleDead(
    address: QueueAddress,
    kind: 'redrive' | 'discard-dead',
    limit: number,
    range: AppendedRange = {},
  ): Promise<{ readonly count: number; readonly isMore: boolean } | QueuesRefusal> {
    const from = range.from === undefined ? ALL_OFFSETS : await this.#offsetsAt(address, range.from)
    if ('kind' in from) return from
    const until = range.until === undefined ? null : await this.#offsetsAt(address, range.until)
    if (until !== null && 'kind' in until) return until
    const deadlineMs = this.#timers.nowMs() + COPIED_MS
    let countMax = limit
    let count = 0
    for (;;) {
      const left = { limit: countMax - count, from, until }
      const gone = kind === 'redrive' ? await this.#goneOf(address, left) : NONE_GONE
      const reply = await this.#ask(address, (name) => ({ kind, ...name, ...left, gone }), 'dead-settled')
      if (reply.kind !== 'dead-settled') return reply
      count += reply.count
      const { isMore, uncopied } = reply
      // Records that die from now on are left to the next request.
      if (!isMore) countMax = Math.min(countMax, count + uncopied)
      if (count >= countMax) return { count, isMore }
      if (!isMore && !(await this.#wait(deadlineMs))) return { kind: 'uncopied', queue: address.queue, uncopied, count }
    }
  }

  /** Pauses while dead-letter copies are in progress. Returns false if the deadline has passed. */
  async #wait(deadlineMs: number): Promise<boolean> {
    const timers = this.#timers
    if (timers.nowMs() >= deadlineMs) return false
    await new Promise<void>((resolve) => timers.at(timers.nowMs() + COPIED_AGAIN_MS, { expire: resolve }))
    return true
  }

  /** Finds the dead records in a redrive range that can no longer be delivered. */
  async #goneOf(address: QueueAddress, range: DeadRange): Promise<SettleDead['gone']> {
    const name = this.#nameOf(address)
    if ('kind' in name) return NONE_GONE
    const coordinator = await this.#coordinators.of(queueKey(name), false)
    const route = this.#fetchPath.route(name.topicId)
    return coordinator instanceof QueueCoordinator && route !== null ? coordinator.gone(route, name, range) : NONE_GONE
  }

  // --- coordinators --------------------------------------------------------------------------------------------------

  #queueCount(): number {
    let count = 0
    for (const coordinator of this.#coordinators.all()) count += coordinator.queueCount
    return count
  }

  #nameOf({ topic, queue }: QueueAddress): QueueName | QueuesRefusal {
    if (isInternalName(topic)) return { kind: 'unreadable', refusal: { kind: 'internal-topic', topic } }
    const image = this.#routes.image.topicNamed(topic)
    if (image !== null) return { topicId: image.id, queue }
    return { kind: 'unreadable', refusal: { kind: 'unknown-topic', topic, recentlyDeleted: false } }
  }

  /** Submits a command and narrows the result to the expected reply kinds or an error. */
  async #ask<Kind extends QueueReply['kind']>(
    address: QueueAddress,
    commandFor: (name: QueueName) => QueueCommand,
    ..._kinds: readonly Kind[]
  ): Promise<ReplyOf<Kind> | QueuesRefusal> {
    const name = this.#nameOf(address)
    return 'kind' in name ? name : ((await this.#submit(name, commandFor(name))) as ReplyOf<Kind> | QueuesRefusal)
  }

  async #submit(name: QueueName, command: QueueCommand): Promise<QueueReply | QueuesRefusal> {
    const coordinator = await this.#coordinators.of(queueKey(name), command.kind === 'put-queue')
    if (coordinator === null) return { kind: 'unknown-queue', ...name }
    return coordinator instanceof QueueCoordinator ? coordinator.submit(command) : coordinator
  }

  // --- positions -----------------------------------------------------------------------------------------------------

  /** Resolves the start offsets of a new queue. Returns an empty list if it starts at the first record. */
  async #startsOf(ask: PutAsk): Promise<{ partition: number; nextOffset: number }[] | QueuesRefusal> {
    if (ask.from.kind === 'earliest') return []
    const offsets = await this.#offsetsAt(ask, ask.from)
    return 'kind' in offsets ? offsets : Array.from(offsets, ([partition, nextOffset]) => ({ partition, nextOffset }))
  }

  /** Resolves a start position to an offset in each partition. */
  async #offsetsAt({ topic }: QueueAddress, start: QueueStart): Promise<Map<number, number> | QueuesRefusal> {
    const route = this.#routes.dataRouteOf(topic)
    if (!(route instanceof TopicRoute)) return { kind: 'unreadable', refusal: route }
    const offsets = new Map<number, number>()
    for (const { partition } of route.topic.partitions) {
      const request = { topics: [topic], partition, start, until: null, clamp: true }
      const position = await this.#fetchPath.positionIn(route, partition, request)
      if (!('place' in position)) return { kind: 'unreadable', refusal: position }
      position.place.leave()
      offsets.set(partition, position.offset)
    }
    return offsets
  }

  async #described(view: QueueView): Promise<DescribedQueue> {
    return (await this.#aged([await this.#counted(view)], new UnreadTimes(this.#fetchPath)))[0]
  }

  /** Adds the backlog of each partition to a view, including partitions that the queue has not read yet. */
  async #counted(view: QueueView): Promise<CountedQueue> {
    const topic = this.#routes.image.topicById(view.topicId)
    const known = new Map(view.places.map((place) => [place.partition, place]))
    const places = (topic?.partitions ?? []).map(async ({ partition }): Promise<DescribedPlace> => {
      const place = known.get(partition) ?? { partition, nextOffset: 0, ...NOTHING_HELD }
      const end = await endOf(this.#fetchPath, view.topicId, partition)
      if ('kind' in end) return { ...place, backlog: null }
      return { ...place, backlog: Math.max(0, end.visibleEnd - Math.max(place.nextOffset, end.logStartOffset)) }
    })
    return { ...view, places: await Promise.all(places) }
  }

  /** Adds to each queue the append time of its oldest record that is neither acknowledged nor dead. */
  async #aged<Counted extends CountedQueue>(
    queues: readonly Counted[],
    times: UnreadTimes,
  ): Promise<(Counted & Pick<DescribedQueue, 'oldestAt'>)[]> {
    const oldest = queues.flatMap(({ topicId, places }, queue) =>
      places
        .filter(({ firstLive, backlog }) => firstLive !== null || (backlog ?? 0) > 0)
        .map(({ partition, firstLive, nextOffset }) => {
          return { queue, topicId, partition, nextOffset: firstLive ?? nextOffset }
        }),
    )
    const ages: number[] = queues.map(() => Infinity)
    for (const { queue, appendedAt } of await times.of(oldest)) ages[queue] = Math.min(ages[queue], appendedAt)
    return queues.map((queue, i) => ({ ...queue, oldestAt: ages[i] === Infinity ? null : ages[i] }))
  }
}

/** How long a request waits for dead-letter copies. It must stay below the 15 s for which a forwarding broker waits. */
const COPIED_MS = 10_000
const COPIED_AGAIN_MS = 20

type CountedQueue = Omit<DescribedQueue, 'oldestAt'>

const ALL_OFFSETS: ReadonlyMap<number, number> = new Map()
const NONE_GONE: SettleDead['gone'] = new Map()
const NOTHING_HELD = { firstHeld: null, firstLive: null, held: { ready: 0, leased: 0, waiting: 0, dead: 0 } }
