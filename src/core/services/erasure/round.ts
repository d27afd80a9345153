// One round of an erasure: it searches the topics, stops the jobs that it finds, deletes their results, and orders the
// rewrites. The order for a topic is given last, because the other steps need its records, so a round is safe to repeat.
//
// A job or consumer can copy a record until it is rewritten. Rounds therefore continue until one finds nothing.

import {
  type Erasure,
  type ErasureCounts,
  type ErasureOrderDraft,
  ORDER_FINGERPRINTS_MAX,
  SCHEDULES_TOPIC,
  type TopicImage,
} from '../../cluster/metadata/index.ts'
import { firstReusedOffset } from '../../foundation/base/index.ts'
import { catchUp, type ErasureContext, Obstacle } from './context.ts'
import { CopyChains } from './copy-chains.ts'
import { OlderCopyTracker } from './older-copy-tracker.ts'
import { eraseResults } from './results.ts'
import { findSchedules } from './schedules.ts'
import { ErasureSelector } from './selection.ts'
import type { Search } from './shared-search.ts'
import {
  cancelDelayed,
  confirmEnds,
  COORDINATOR_WAIT_MS,
  type FoundRecord,
  listCopyTopics,
  listQueues,
  listResultTopics,
  type SearchedTopic,
} from './topic-search.ts'

export class ErasureRound {
  readonly #context: ErasureContext
  readonly #erasure: Erasure
  readonly #reused: NonNullable<ErasureOrderDraft['reused']>
  readonly #selector: ErasureSelector
  readonly #counts: { -readonly [Name in keyof ErasureCounts]: number }
  readonly #search: Search
  readonly #olderCopies: OlderCopyTracker
  #hasFoundResults = false

  constructor(context: ErasureContext, erasure: Erasure, search: Search) {
    const image = context.image()
    const { topic, topicId, ends } = erasure
    const isReplaced = (image.topicNamed(topic)?.id ?? topicId) !== topicId
    this.#context = context
    this.#search = search
    this.#erasure = erasure
    this.#reused = ends.flatMap(({ partition, offset: end, epoch }) => {
      const offset = isReplaced ? 0 : firstReusedOffset(image.losses(topicId, partition), epoch)
      return offset < end ? { partition, offset } : []
    })
    this.#selector = new ErasureSelector(context.codec, erasure, this.#reused)
    this.#olderCopies = new OlderCopyTracker(context, erasure, this.#selector)
    this.#counts = { ...erasure.counts }
  }

  async run(): Promise<void> {
    const context = this.#context
    const { topic: name, topicId, ends, round, counts: before } = this.#erasure
    await catchUp(context)
    const source = context.image().topicById(topicId)
    const queues = source === null ? [] : await listQueues(context, source)
    const orders: ErasureOrderDraft[] = []
    if (round === 0) {
      if (source !== null) await this.#searchSource({ topic: source, queues })
      orders.push({ name: 'source', topicId, topic: name, erases: 'source', ends })
    }
    const copyTopics = await listCopyTopics(context, name, queues)
    const chains = new CopyChains(context, name, new Set(copyTopics.map(({ topic }) => topic.name)))
    if (round === 0) await this.#olderCopies.selectOrphans(chains)
    const copyOrders: ErasureOrderDraft[] = []
    for (const searched of copyTopics) copyOrders.push(...(await this.#searchCopies(searched)))
    const origins = [...this.#selector.origins]
    if (origins.length > ORDER_FINGERPRINTS_MAX)
      throw new Obstacle(
        `More than ${ORDER_FINGERPRINTS_MAX} dead letters have dead letters of their own. Trim the latter topics.`,
      )
    // A job that has just ended may have stored the first result.
    await catchUp(context)
    const resultTopics = this.#listResultTopics(queues)
    const untraced =
      round === 0 ? await this.#olderCopies.listUntraced(chains, copyTopics, resultTopics) : this.#erasure.untraced
    const lateOrders = await this.#searchResults(resultTopics)
    const isNew = (order: ErasureOrderDraft): boolean =>
      origins.length > this.#erasure.origins.length ||
      JSON.stringify(order.ends) !== JSON.stringify(this.#erasure.orders.find((one) => one.name === order.name)?.ends)
    orders.push(...[...copyOrders, ...lateOrders].filter(isNew))
    const counts = this.#counts
    const isLastRound =
      round > 0 && counts.copies === before.copies && counts.delayed === before.delayed && !this.#hasFoundResults
    // A schedule that is deleted after this search stays in the receipt, and an earlier one is compacted away.
    const schedules = isLastRound ? await findSchedules(context, this.#erasure) : undefined
    if (isLastRound) orders.push(...(await this.#orderCompaction()))
    await this.#submit(orders, { counts, origins, isLastRound, untraced, ...(schedules && { schedules }) })
  }

  #searchSource(searched: SearchedTopic): Promise<void> {
    const selector = this.#selector
    return this.#search({
      topic: searched.topic,
      ends: this.#erasure.ends,
      selector,
      among: 'keys',
      selects: (record) => selector.hasKey(record),
      onPage: async (page) => {
        this.#counts.records += page.length
        await this.#stopJobs(searched, page)
        this.#olderCopies.noteJobs(searched, page)
      },
    })
  }

  /** Returns the order for a topic that may have copies. Its files can also have some that no read returns. */
  async #searchCopies(searched: SearchedTopic): Promise<ErasureOrderDraft[]> {
    const [context, selector] = [this.#context, this.#selector]
    const { topic, queues } = searched
    await this.#cancelDelayedCopies(topic)
    const ends = await confirmEnds(context, topic)
    const hasDeadLetters =
      queues.length > 0 || [...context.image().topics()].some(({ name }) => name.startsWith(`${topic.name}.`))
    await this.#search({
      topic,
      ends,
      selector,
      among: 'keys',
      selects: (record, place) => selector.isCopy(record, place),
      onPage: async (page) => {
        this.#counts.copies += page.length
        for (const { partition, offset } of hasDeadLetters ? page : [])
          selector.origins.add(selector.fingerprints.ofPosition(topic.name, partition, offset))
        await this.#stopJobs(searched, page)
        this.#olderCopies.noteJobs(searched, page)
      },
    })
    if (ends.every(({ offset }) => offset === 0)) return []
    return [
      this.#withReused({ name: `copies/${topic.id}`, topicId: topic.id, topic: topic.name, erases: 'copies', ends }),
    ]
  }

  async #cancelDelayedCopies(topic: TopicImage): Promise<void> {
    const ends = this.#erasure.ends.map((end) => ({
      ...end,
      ...this.#reused.find(({ partition }) => partition === end.partition),
    }))
    const origins = [...this.#selector.origins].slice(0, ORDER_FINGERPRINTS_MAX)
    const count = await cancelDelayed(this.#context, topic, { ...this.#erasure, ends, origins }, false)
    this.#counts.delayed += count
  }

  /** After a data loss an order covers less, so it must not replace an earlier one. */
  #withReused(order: ErasureOrderDraft): ErasureOrderDraft {
    const reused = this.#reused
    const name = `${order.name}/${reused.reduce((sum, { offset }) => sum + offset + 1, 0)}`
    return { ...order, name, ...(reused.length > 0 && { reused }) }
  }

  async #stopJobs({ topic, queues }: SearchedTopic, records: readonly FoundRecord[]): Promise<void> {
    const { call, queues: service } = this.#context
    const jobs = records.map(({ partition, offset }) => ({ partition, offset }))
    for (const { queue } of queues) {
      const command = { kind: 'erasure-jobs', topicId: topic.id, queue, jobs, waitMs: COORDINATOR_WAIT_MS } as const
      const reply = await call(service.remoteCoordinator({ topic: topic.name, queue }), command)
      if (reply.kind === 'erasure-pending') throw new Obstacle(reply.obstacles[0])
      if (reply.kind !== 'erasure-count')
        throw new Obstacle(`A queue of topic "${topic.name}" is unavailable (${reply.kind}).`)
      this.#counts.jobs += reply.count
    }
  }

  #listResultTopics(queues: SearchedTopic['queues']): TopicImage[] {
    const own = new Set(listResultTopics(this.#context, this.#erasure.topic, queues))
    return [...this.#context.image().topics()].filter((topic) => own.has(topic) || this.#olderCopies.jobs.has(topic.id))
  }

  /** Gives the orders for the results that it finds. Returns those that concern only what no read returns. */
  async #searchResults(topics: readonly TopicImage[]): Promise<ErasureOrderDraft[]> {
    const [context, selector] = [this.#context, this.#selector]
    const allJobs = new Set([
      ...this.#erasure.orders.flatMap(({ keys = [] }) => keys),
      ...this.#olderCopies.jobs.values().flatMap((jobs) => jobs),
    ])
    const lateOrders: ErasureOrderDraft[] = []
    for (const topic of topics) {
      if (topic.name !== this.#erasure.topic && context.image().copySources.of(topic.id, 'records').size > 0)
        await this.#cancelDelayedCopies(topic)
      const queues = await listQueues(context, topic)
      const { orders, count, hasFound } = await eraseResults(context, this.#erasure, topic, {
        selector,
        jobs: this.#olderCopies.jobs.get(topic.id) ?? new Set(),
        allJobs,
        search: this.#search,
        stopJobs: (results) => this.#stopJobs({ topic, queues }, results),
      })
      this.#counts.results += count
      this.#hasFoundResults ||= hasFound
      // Each order can fill a command.
      for (const order of orders.map((one) => this.#withReused(one)))
        if (hasFound || order.keys!.length > 0) await this.#submit([order])
        else lateOrders.push(order)
    }
    return lateOrders
  }

  /**
   * Returns the order that removes the cancelled and delivered delayed records, and the deleted schedules. It covers every
   * partition of `__schedules`, because only its name tells which one had a schedule.
   */
  async #orderCompaction(): Promise<ErasureOrderDraft[]> {
    const topic = this.#context.image().topicNamed(SCHEDULES_TOPIC)
    if (topic === null) return []
    const ends = await confirmEnds(this.#context, topic)
    return [{ name: 'delayed', topicId: topic.id, topic: topic.name, erases: 'delayed', ends }]
  }

  async #submit(
    orders: readonly ErasureOrderDraft[],
    ended?: Pick<Erasure, 'counts' | 'origins' | 'isLastRound' | 'untraced' | 'schedules'>,
  ): Promise<void> {
    const { id, round } = this.#erasure
    const reply = await this.#context.submit({ kind: 'order-erasure', id, round, orders, ...(ended && { ended }) })
    if (reply.kind === 'erasure-refused' && reply.why === 'too-many')
      throw new Obstacle(
        'The cluster has no room for the fingerprints of further job results until earlier erasures expire.',
      )
    if (reply.kind !== 'erasure-stored') throw new Obstacle(`The controller has not confirmed a step (${reply.kind}).`)
  }
}
