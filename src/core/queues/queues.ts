// `broker.queues`: queues as the edge sees them. A queue is of one topic, and is coordinated by the leader of the partition of `__queues`
// that its name hashes to. That broker reads the topic, wherever it is led, and hands its records out.
//
// A call for a queue that another broker coordinates is refused with `not-coordinator`, which names that broker. Passing requests on is the
// affair of the edge.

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

/** What queues need of the broker around them. */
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
  /** Whether this broker may answer as a leader. */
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
  /** For metrics, which ask for the same again and again. */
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

  /** Begins to load the queues of all partitions that this broker leads. Calls for a queue wait until it is loaded. */
  start(): void {
    this.#coordinators.start()
  }

  /** Called when a topic was made, has grown, retires partitions, or has another leader. */
  topicChanged(topic: string): void {
    if (topic === QUEUES_TOPIC) this.#coordinators.follow()
    else this.topicRemoved()
  }

  topicRemoved(): void {
    for (const coordinator of this.#coordinators.all()) coordinator.refresh()
  }

  /** Takes no more work. Resolves when everything that was appended is committed or lost. */
  close(): Promise<void> {
    this.#trimmer.close()
    return this.#coordinators.close()
  }

  /** Null: this broker is to coordinate the queue, or there is no such topic, or `__queues` is not made yet. */
  elsewhere(address: QueueAddress): NotCoordinator | null {
    const name = this.#nameOf(address)
    return 'kind' in name ? null : this.#coordinators.elsewhere(queueKey(name))
  }

  /** The other brokers that coordinate queues. */
  others(): { readonly addresses: readonly string[] } | NotCoordinator {
    return this.#coordinators.others()
  }

  /** The partitions of `__queues`, each with its coordinator where that is another broker. */
  coordinated(): ReturnType<Coordinators<QueueCoordinator>['partitions']> {
    return this.#coordinators.partitions()
  }

  /** What the queues in one partition of `__queues`, which this broker coordinates, still need of a topic. */
  neededHere(ask: NeededAsk): Promise<Needed | CoordinatorRefusal> {
    return neededAt(this.#coordinators, this.#routes, ask)
  }

  /** Makes `__queues` where it is not there. Null: it is there now. */
  async make(): Promise<QueuesRefusal | null> {
    const { featureLevel } = this.#routes.image
    return featureLevel < QUEUES_LEVEL ? needs(featureLevel, QUEUES_LEVEL) : this.#coordinators.make()
  }

  // --- queues ----------------------------------------------------------------------------------------------------------

  /** Makes a queue, or changes what is given of its settings. */
  async put(ask: PutAsk): Promise<{ readonly isNew: boolean; readonly queue: DescribedQueue } | QueuesRefusal> {
    const name = this.#nameOf(ask)
    if ('kind' in name) return name
    if (!isName(name.queue)) return { kind: 'invalid-name', field: 'queue', name: name.queue }
    // Workers make their queue at each start: what it is already needs no other broker.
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
        // Both were made at once, by two coordinators. Each looks for others once its own is there, so one of them at least sees both.
        if (isNew) await this.delete(ask)
        else if (was !== null) await this.#submit(name, { ...put, settings: { deleteDone: was } })
        return differing
      }
      if (reply.kind !== 'deleting' && reply.kind !== 'deleted') return reply as QueuesRefusal
    }
  }

  /** Why the queue cannot be as it is asked for; null: it can. */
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

  /** Those of a topic that this broker coordinates, by name. */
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

  /** Queues that this broker coordinates. */
  get count(): number {
    return this.#queueCount()
  }

  /** The queues that this broker coordinates, as they are at present. */
  *present(): Iterable<QueueView> {
    for (const coordinator of this.#coordinators.all()) yield* coordinator.views()
  }

  /** When the first lease or wait of a record in these partitions ends, of a queue that this broker coordinates. */
  async firstEnd(name: QueueName, partitions: readonly number[]): Promise<number | null> {
    return (await this.#coordinators.led(queueKey(name))?.firstEnd(name, partitions)) ?? null
  }

  /** Some of them, for metrics: as many as have `partitionsMax` partitions together. */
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

  /** Waits until the dead-letter topic has what is dead. */
  async delete(address: QueueAddress): Promise<{ kind: 'deleted' } | QueuesRefusal> {
    const deadlineMs = this.#timers.nowMs() + COPIED_MS
    for (;;) {
      const reply = await this.#ask(address, (name) => ({ kind: 'delete-queue', ...name }), 'deleted', 'deleting')
      if (reply.kind === 'uncopied' && (await this.#wait(deadlineMs))) continue
      if (reply.kind !== 'deleting') return reply
    }
  }

  // --- records ---------------------------------------------------------------------------------------------------------

  /** Hands out records. Resolves when their leases are committed, or the wait is over. */
  async receive(address: QueueAddress, ask: ReceiveAsk): Promise<Delivery | QueuesRefusal> {
    const name = this.#nameOf(address)
    if ('kind' in name) return name
    const coordinator = await this.#coordinators.of(queueKey(name), false)
    if (coordinator === null) return { kind: 'unknown-queue', ...name }
    return coordinator instanceof QueueCoordinator ? coordinator.receive(name, ask) : coordinator
  }

  /** Shows records that were handed out and are not done, without taking any. */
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

  /** Resolves to the places in `receipts` whose records are not in hand under their lease; all others are settled. */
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
   * Dead records are ready again as if they were new, or done for good, once the dead-letter topic has them. Resolves to how many, and
   * whether there are more.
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
      // What dies from now on is left to the next request.
      if (!isMore) countMax = Math.min(countMax, count + uncopied)
      if (count >= countMax) return { count, isMore }
      if (!isMore && !(await this.#wait(deadlineMs))) return { kind: 'uncopied', queue: address.queue, uncopied, count }
    }
  }

  /** For copies that are being made. False: the time is over. */
  async #wait(deadlineMs: number): Promise<boolean> {
    const timers = this.#timers
    if (timers.nowMs() >= deadlineMs) return false
    await new Promise<void>((resolve) => timers.at(timers.nowMs() + COPIED_AGAIN_MS, { expire: resolve }))
    return true
  }

  /** Of the dead records that would be redriven. */
  async #goneOf(address: QueueAddress, range: DeadRange): Promise<SettleDead['gone']> {
    const name = this.#nameOf(address)
    if ('kind' in name) return NONE_GONE
    const coordinator = await this.#coordinators.of(queueKey(name), false)
    const route = this.#fetchPath.route(name.topicId)
    return coordinator instanceof QueueCoordinator && route !== null ? coordinator.gone(route, name, range) : NONE_GONE
  }

  // --- coordinators ----------------------------------------------------------------------------------------------------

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

  /** Submits a command whose reply is of one of these kinds: a machine gives such a reply or a refusal. */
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

  // --- places ----------------------------------------------------------------------------------------------------------

  /** Where a new queue begins. Nothing is said of a partition that is read from its first record. */
  async #startsOf(ask: PutAsk): Promise<{ partition: number; nextOffset: number }[] | QueuesRefusal> {
    if (ask.from.kind === 'earliest') return []
    const offsets = await this.#offsetsAt(ask, ask.from)
    return 'kind' in offsets ? offsets : Array.from(offsets, ([partition, nextOffset]) => ({ partition, nextOffset }))
  }

  /** Where that place is in each partition. */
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

  /** With the partitions of the topic that the queue has not touched, and how much there is to come in each. */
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

  /** With the age of the oldest record of each that is neither done nor dead. */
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

/** How long a request waits for copies in the dead-letter topic, and how often it looks. A broker that passes it on waits for 15 s. */
const COPIED_MS = 10_000
const COPIED_AGAIN_MS = 20

type CountedQueue = Omit<DescribedQueue, 'oldestAt'>

const ALL_OFFSETS: ReadonlyMap<number, number> = new Map()
const NONE_GONE: SettleDead['gone'] = new Map()
const NOTHING_HELD = { firstHeld: null, firstLive: null, held: { ready: 0, leased: 0, waiting: 0, dead: 0 } }
