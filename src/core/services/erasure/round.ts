// One round of an erasure: it searches the topics, stops the jobs that it finds, deletes their results, and orders the
// rewrites. The order for a topic is given last, because the other steps need its records, so a round is safe to repeat.
//
// A job or consumer can copy a record until it is rewritten. Rounds therefore continue until one finds nothing.

import {
  type CopyKind,
  type Erasure,
  type ErasureCounts,
  type ErasureOrderDraft,
  OBSTACLES_MAX,
  ORDER_FINGERPRINTS_MAX,
  resolveTopicConfig,
  retentionPeriodMs,
  SCHEDULES_TOPIC,
  type TopicImage,
} from '../../cluster/metadata/index.ts'
import { firstReusedOffset, limits, type TopicId } from '../../foundation/base/index.ts'
import type { RecordFieldSpans } from '../../storage/record/index.ts'
import { catchUp, type ErasureContext, Obstacle } from './context.ts'
import { CopyChains } from './copy-chains.ts'
import { findOrphans, listOrphanKinds, mayHaveOlderResults, type Orphans } from './older-copies.ts'
import { eraseResults } from './results.ts'
import { ErasureSelector } from './selection.ts'
import {
  cancelDelayed,
  confirmEnds,
  COORDINATOR_WAIT_MS,
  findRecords,
  type FoundRecord,
  listCopyTopics,
  listQueues,
  listResultTopics,
  type SearchedTopic,
} from './topic-search.ts'

/** The latest time that a receipt can print. */
const DATE_MS_MAX = 8.64e15

export class ErasureRound {
  readonly #context: ErasureContext
  readonly #erasure: Erasure
  readonly #reused: NonNullable<ErasureOrderDraft['reused']>
  readonly #selector: ErasureSelector
  readonly #counts: { -readonly [Name in keyof ErasureCounts]: number }
  /** The topics with results from before level 14, each with the fingerprints of the erased jobs that may have one. */
  readonly #olderJobs = new Map<TopicId, Set<string>>()
  #hasFoundResults = false

  constructor(context: ErasureContext, erasure: Erasure) {
    const image = context.image()
    const { topic, topicId, ends } = erasure
    const isReplaced = (image.topicNamed(topic)?.id ?? topicId) !== topicId
    this.#context = { ...context, isBackground: true }
    this.#erasure = erasure
    this.#reused = ends.flatMap(({ partition, offset: end, epoch }) => {
      const offset = isReplaced ? 0 : firstReusedOffset(image.losses(topicId, partition), epoch)
      return offset < end ? { partition, offset } : []
    })
    this.#selector = new ErasureSelector(context.codec, erasure, this.#reused)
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
    if (round === 0) await this.#selectOrphans(chains)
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
    const untraced = round === 0 ? await this.#listUntraced(chains, copyTopics, resultTopics) : this.#erasure.untraced
    const lateOrders = await this.#searchResults(resultTopics)
    const isNew = (order: ErasureOrderDraft): boolean =>
      origins.length > this.#erasure.origins.length ||
      JSON.stringify(order.ends) !== JSON.stringify(this.#erasure.orders.find((one) => one.name === order.name)?.ends)
    orders.push(...[...copyOrders, ...lateOrders].filter(isNew))
    const counts = this.#counts
    const isLastRound =
      round > 0 && counts.copies === before.copies && counts.delayed === before.delayed && !this.#hasFoundResults
    if (isLastRound)
      orders.push(
        ...(await this.#orderCompaction([
          topicId,
          ...[...copyTopics.map(({ topic }) => topic), ...resultTopics].map(({ id }) => id),
        ])),
      )
    await this.#submit(orders, { counts, origins, isLastRound, untraced })
  }

  async #searchSource(searched: SearchedTopic): Promise<void> {
    const selects = (record: RecordFieldSpans): boolean => this.#selector.hasKey(record)
    for await (const page of findRecords(this.#context, searched.topic, this.#erasure.ends, selects)) {
      this.#counts.records += page.length
      await this.#stopJobs(searched, page)
      this.#noteOlderJobs(searched, page)
    }
  }

  /** Returns the order for a topic that may have copies. Its files can also have some that no read returns. */
  async #searchCopies(searched: SearchedTopic): Promise<ErasureOrderDraft[]> {
    const [context, selector] = [this.#context, this.#selector]
    const { topic, queues } = searched
    await this.#cancelDelayedCopies(topic)
    const ends = await confirmEnds(context, topic)
    const hasDeadLetters =
      queues.length > 0 || [...context.image().topics()].some(({ name }) => name.startsWith(`${topic.name}.`))
    for await (const page of findRecords(context, topic, ends, (record, place) => selector.isCopy(record, place))) {
      this.#counts.copies += page.length
      for (const { partition, offset } of hasDeadLetters ? page : [])
        selector.origins.add(selector.fingerprints.ofPosition(topic.name, partition, offset))
      await this.#stopJobs(searched, page)
      this.#noteOlderJobs(searched, page)
    }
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

  #noteOlderJobs({ topic: { name }, queues }: SearchedTopic, records: readonly FoundRecord[]): void {
    for (const results of listResultTopics(this.#context, name, queues)) {
      if (!mayHaveOlderResults(this.#context.image(), results)) continue
      const jobs = this.#olderJobs.getOrInsert(results.id, new Set())
      for (const { partition, offset, job } of records)
        jobs.add(this.#selector.fingerprints.ofJob({ topic: name, job, partition, offset }))
      if (jobs.size > 2 * limits.ERASURE_FINGERPRINTS_MAX)
        throw new Obstacle(
          `More than ${2 * limits.ERASURE_FINGERPRINTS_MAX} erased jobs of topic "${name}" may have results. Delete its results topic.`,
        )
    }
  }

  #listResultTopics(queues: SearchedTopic['queues']): TopicImage[] {
    const own = new Set(listResultTopics(this.#context, this.#erasure.topic, queues))
    return [...this.#context.image().topics()].filter((topic) => own.has(topic) || this.#olderJobs.has(topic.id))
  }

  /** Adds the orphans to the erasure, in the topics that the request has named for that. */
  async #selectOrphans(chains: CopyChains): Promise<void> {
    for (const name of this.#erasure.untracedIn ?? []) {
      const topic = this.#context.image().topicNamed(name)
      if (topic === null) continue
      for (const copies of listOrphanKinds(chains, name)) {
        const { selection } = await this.#findOrphans(chains, topic, copies)
        for (const origin of selection?.origins ?? []) this.#selector.origins.add(origin)
        for (const job of selection?.jobs ?? []) this.#olderJobs.getOrInsert(topic.id, new Set()).add(job)
      }
    }
  }

  #findOrphans(chains: CopyChains, topic: TopicImage, copies: CopyKind): Promise<Orphans> {
    const jobs = new Set(this.#olderJobs.values().flatMap((own) => own))
    const others = this.#context
      .image()
      .erasures.inForce()
      .flatMap(({ id, orders }) => (id === this.#erasure.id ? [] : orders))
    const used = others.reduce((sum, { keys = [] }) => sum + keys.length, jobs.size)
    // Orphans get half of the cluster's room, so that they cannot block other erasures.
    const jobsMax = Math.max(0, limits.ERASURE_FINGERPRINTS_MAX - used)
    return findOrphans(this.#context, topic, copies, { selector: this.#selector, chains, jobs, jobsMax })
  }

  async #listUntraced(
    chains: CopyChains,
    copyTopics: readonly SearchedTopic[],
    resultTopics: readonly TopicImage[],
  ): Promise<Erasure['untraced']> {
    const searched: [TopicImage, CopyKind][] = [
      ...copyTopics.map(({ topic }): [TopicImage, CopyKind] => [topic, 'records']),
      ...resultTopics.map((topic): [TopicImage, CopyKind] => [topic, 'results']),
    ]
    const untraced: Erasure['untraced'][number][] = []
    for (const [topic, copies] of searched) {
      const { count, newestAt, selection } = await this.#findOrphans(chains, topic, copies)
      if (count === 0) continue
      const { config } = resolveTopicConfig(topic.config, this.#context.topicDefaults)
      // Retention deletes whole segments.
      const at = Math.ceil(newestAt + config.segmentMs + retentionPeriodMs({ ...config, keep: 'recent' }))
      const expiry = at <= DATE_MS_MAX && { expiresAt: at }
      untraced.push({ topic: topic.name, copies, count, isErasable: selection !== null, ...expiry })
    }
    return untraced.slice(0, OBSTACLES_MAX)
  }

  /** Gives the orders for the results that it finds. Returns those that concern only what no read returns. */
  async #searchResults(topics: readonly TopicImage[]): Promise<ErasureOrderDraft[]> {
    const [context, selector] = [this.#context, this.#selector]
    const allJobs = new Set([
      ...this.#erasure.orders.flatMap(({ keys = [] }) => keys),
      ...this.#olderJobs.values().flatMap((jobs) => jobs),
    ])
    const lateOrders: ErasureOrderDraft[] = []
    for (const topic of topics) {
      if (topic.name !== this.#erasure.topic && context.image().copySources.of(topic.id, 'records').size > 0)
        await this.#cancelDelayedCopies(topic)
      const queues = await listQueues(context, topic)
      const { orders, count, hasFound } = await eraseResults(context, this.#erasure, topic, {
        selector,
        jobs: this.#olderJobs.get(topic.id) ?? new Set(),
        allJobs,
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

  /** Returns the order that removes the cancelled and delivered delayed records of these topics from `__schedules`. */
  async #orderCompaction(topicIds: readonly Erasure['topicId'][]): Promise<ErasureOrderDraft[]> {
    const { image, schedules } = this.#context
    const topic = image().topicNamed(SCHEDULES_TOPIC)
    if (topic === null) return []
    const ends = await confirmEnds(
      this.#context,
      topic,
      new Set(topicIds.flatMap((id) => schedules.partitionOf(id) ?? [])),
    )
    return [{ name: 'delayed', topicId: topic.id, topic: topic.name, erases: 'delayed', ends }]
  }

  async #submit(
    orders: readonly ErasureOrderDraft[],
    ended?: Pick<Erasure, 'counts' | 'origins' | 'isLastRound' | 'untraced'>,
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
