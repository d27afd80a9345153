// Implements `broker.erasures`. Any broker accepts a request, and every broker rewrites its own replicas. The controller
// drives the pending erasures through their rounds, and stores what blocks each of them. The rounds that are due in one
// topic run together, and beside those of other topics.

import {
  type Erasure,
  ERASURE_FINGERPRINTS_MS,
  OBSTACLE_CHARS_MAX,
  OBSTACLES_MAX,
  type RegisterSources,
} from '../../cluster/metadata/index.ts'
import type { LocalPartition } from '../../data/replicas/index.ts'
import { limits, type TopicId } from '../../foundation/base/index.ts'
import { ERASURE_REST_MS, type ErasurePlan } from '../../storage/log/index.ts'
import type { CoordinatorServiceLifecycle, PeerCommandRegistry } from '../coordinator/index.ts'
import { COPY_TIMEOUT_MS } from '../redelivery/index.ts'
import { catchUp, type ErasureContext, Obstacle } from './context.ts'
import { cancelLocalDelayed, cancelLocalJobs, listLocalQueues } from './coordinator-steps.ts'
import { LocalFiles } from './local-files.ts'
import { ERASURE_PROTOCOL, type ErasurePeerCommand, type ErasurePeerReplies } from './peer-commands.ts'
import { type ErasureRequest, type ErasureRequestResult, type RequestContext, requestErasure } from './requests.ts'
import { ErasureRound } from './round.ts'
import { findLocalSchedules } from './schedules.ts'
import { createRequestSearch, runWithSharedSearches, type Search } from './shared-search.ts'
import { findOverdueAgeMs, listTombstoneExpiries, type TombstoneExpiry } from './tombstones.ts'

const STEP_INTERVAL_MS = 3_000
/** An erasure that stays blocked is tried less often, because a round reads its topics. */
const STEP_INTERVAL_MS_MAX = 5 * 60_000
/** A copy whose record was read just before the rewrite is stored or has failed after this time. */
const COPY_SETTLING_MS = COPY_TIMEOUT_MS + 5_000
/** Each running search has its own read buffers. */
const CONCURRENT_SEARCHES_MAX = 16
/** Each round has the fingerprints of its keys in memory. */
const KEYS_PER_SEARCH_MAX = 10 * limits.ERASURE_KEYS_MAX

type ServiceOptions = Omit<ErasureContext, 'call'> & {
  readonly commands: PeerCommandRegistry
  readonly registerSources: RegisterSources
}

/** What the driving broker remembers about an erasure. Another one starts without it. */
interface Progress {
  readonly round: number
  readonly sinceMs: number
  nextStepAtMs: number
  /** Whether the next round waits for its search, or is running. */
  search: 'waiting' | 'running' | null
  /** When `search` last became `waiting`. */
  dueAtMs: number
  /** Why the latest step has failed. */
  obstacles: readonly string[]
  /** The answers of all brokers to the previous check, if each has confirmed. */
  confirmed: { readonly proofs: string; readonly sinceMs: number } | null
}

/** An erasure that will soon wait for a search. It is being requested, or the copies of its last round are settling. */
interface Approach {
  /** See `nameSearch`. */
  readonly search: string
  readonly sinceMs: number
}

export class ErasureService implements CoordinatorServiceLifecycle {
  /** Call it before storing a copy of a record in another topic. */
  readonly registerSources: RegisterSources
  readonly #context: RequestContext
  readonly #files: LocalFiles
  readonly #progress = new Map<string, Progress>()
  /** The names of the running searches (see `nameSearch`). */
  readonly #searches = new Set<string>()
  /** The requests that this broker is still accepting. */
  readonly #requests = new Set<Approach>()
  #isRunning = false
  #isStepping = false

  constructor({ commands, registerSources, ...given }: ServiceOptions) {
    const context: ErasureContext = {
      ...given,
      call: commands.register(ERASURE_PROTOCOL, (command) => this.#handle(command)),
    }
    this.registerSources = registerSources
    this.#context = { ...context, search: createRequestSearch(context), salts: new WeakMap() }
    this.#files = new LocalFiles(this.#context)
  }

  start(): void {
    this.#isRunning = true
  }

  topicChanged(): void {}

  close(): Promise<void> {
    this.#isRunning = false
    return Promise.resolve()
  }

  request<Denial>(request: ErasureRequest<Denial>): Promise<ErasureRequestResult<Denial>> {
    const open = { search: nameSearch({ topic: request.topic, round: 0 }), sinceMs: this.#context.timers.nowMs() }
    if (!request.isDryRun) this.#requests.add(open)
    return requestErasure(this.#context, request).finally(() => this.#requests.delete(open))
  }

  planFor(replica: LocalPartition): ErasurePlan | null {
    return this.#context.image().erasures.size === 0 ? null : this.#files.planFor(replica)
  }

  /** Returns the age from which a topic's records are overdue for compaction because of tombstones, or null. */
  overdueAgeMsOf(topicId: TopicId): number | null {
    return findOverdueAgeMs(this.#context.image(), topicId, this.#context.clock.now())
  }

  listTombstoneExpiries(erasure: Erasure): TombstoneExpiry[] {
    return listTombstoneExpiries(this.#context.image(), erasure, this.#context.topicDefaults)
  }

  /** Makes the steps that are due, unless earlier ones are still running. Call it about once a second. */
  tick(): void {
    const { image, isController } = this.#context
    if (!this.#isRunning || this.#isStepping || image().erasures.size === 0) return
    if (!isController()) return this.#progress.clear()
    this.#isStepping = true
    void this.#stepAll().finally(() => (this.#isStepping = false))
  }

  #handle(command: ErasurePeerCommand): Promise<ErasurePeerReplies[ErasurePeerCommand['kind']]> {
    if (!this.#isRunning) return Promise.resolve({ kind: 'closing' })
    switch (command.kind) {
      case 'erasure-queues':
        return listLocalQueues(this.#context, command)
      case 'erasure-jobs':
        return cancelLocalJobs(this.#context, command)
      case 'erasure-delayed':
        return cancelLocalDelayed(this.#context, command)
      case 'erasure-schedules':
        return findLocalSchedules(this.#context, command)
      case 'erasure-check':
        return this.#files.check(command)
    }
  }

  async #stepAll(): Promise<void> {
    const { image, clock, timers, isController, submit } = this.#context
    // The loop misses the erasure of a request that ends meanwhile.
    const requests = [...this.#requests]
    for (const erasure of image().erasures.inForce()) {
      const { id, round, completion } = erasure
      if (!this.#isRunning || !isController()) return
      if (completion !== undefined) {
        this.#progress.delete(id)
        if (clock.now() >= completion.at + ERASURE_FINGERPRINTS_MS) await submit({ kind: 'expire-erasure', id })
        continue
      }
      const known = this.#progress.get(id)
      // A round that has ended during this loop has made `erasure` outdated.
      if (known?.search === 'running' || image().erasures.get(id)?.round !== round) continue
      const fresh = {
        round,
        sinceMs: timers.nowMs(),
        nextStepAtMs: 0,
        search: null,
        dueAtMs: 0,
        obstacles: [],
        confirmed: null,
      }
      const progress: Progress = known?.round === round ? known : fresh
      this.#progress.set(id, progress)
      if (progress.search === null && timers.nowMs() >= progress.nextStepAtMs)
        await this.#attempt(erasure, progress, () => this.#step(erasure, progress))
    }
    await this.#startSearches(requests)
  }

  /** Makes a step, and stores what blocks the erasure. */
  async #attempt({ id }: Erasure, progress: Progress, step: () => Promise<readonly string[]>): Promise<void> {
    const { timers, events } = this.#context
    const obstacles = await step().catch((error: unknown) => {
      if (error instanceof Obstacle) return [error.message]
      events.error('erasure-failed', { id, why: String(error) })
      return ['A step has failed. See the event erasure-failed in the log of the controller.']
    })
    const waitedMs = timers.nowMs() - progress.sinceMs
    progress.nextStepAtMs = timers.nowMs() + Math.min(Math.max(STEP_INTERVAL_MS, waitedMs / 20), STEP_INTERVAL_MS_MAX)
    if (progress.search === 'waiting') {
      progress.dueAtMs = timers.nowMs()
      return
    }
    progress.search = null
    progress.obstacles = obstacles
    await this.#storeObstacles(id, obstacles)
  }

  async #storeObstacles(id: string, obstacles: readonly string[]): Promise<void> {
    const listed = obstacles.slice(0, OBSTACLES_MAX).map((text) => text.slice(0, OBSTACLE_CHARS_MAX))
    if (listed.join() !== this.#context.image().erasures.get(id)?.obstacles.join())
      await this.#context.submit({ kind: 'block-erasure', id, obstacles: listed })
  }

  /**
   * Starts the waiting rounds, oldest first, and tells the receipts of the others what they wait for. A round waits for
   * the erasures that were approaching when it became due, so that they share its search. Later ones cannot delay it.
   */
  async #startSearches(requests: readonly Approach[]): Promise<void> {
    const { image, isController } = this.#context
    const pending = image()
      .erasures.inForce()
      .flatMap((erasure) => {
        const progress = this.#progress.get(erasure.id)
        return progress?.round === erasure.round ? { erasure, progress } : []
      })
    const running = pending.filter(({ progress }) => progress.search === 'running')
    const waiting = pending.filter(({ progress }) => progress.search === 'waiting')
    const settling = pending.flatMap(({ erasure, progress: { search, confirmed, obstacles } }) =>
      search === null && confirmed !== null && obstacles.length === 0 && !erasure.isLastRound
        ? { search: nameSearch(erasure), sinceMs: confirmed.sinceMs }
        : [],
    )
    const approaching = [...requests, ...settling]
    const deferred = new Set<string>()
    for (const [name, all] of Map.groupBy(waiting, ({ erasure }) => nameSearch(erasure))) {
      const dueAtMs = Math.min(...all.map(({ progress }) => progress.dueAtMs))
      if (approaching.some(({ search, sinceMs }) => search === name && sinceMs <= dueAtMs)) {
        deferred.add(name)
        continue
      }
      if (!this.#isRunning || this.#searches.has(name) || this.#searches.size >= CONCURRENT_SEARCHES_MAX) continue
      let keyCount = 0
      void this.#runRounds(
        name,
        all.filter(({ erasure }) => (keyCount += erasure.keys.length) <= KEYS_PER_SEARCH_MAX),
      )
    }
    for (const { erasure, progress } of [...running, ...waiting.filter((one) => one.progress.search === 'waiting')]) {
      if (progress.search === null || !this.#isRunning || !isController()) continue
      const subject = erasure.round === 0 ? `topic "${erasure.topic}"` : `the copies of topic "${erasure.topic}"`
      const text =
        progress.search === 'running'
          ? `The search of ${subject} is running.`
          : this.#searches.has(nameSearch(erasure))
            ? `An earlier search of ${subject} is running. The erasures that wait for it share the next one.`
            : deferred.has(nameSearch(erasure))
              ? `Further erasures are about to share the search of ${subject}.`
              : `The searches of ${CONCURRENT_SEARCHES_MAX} other topics are running.`
      await this.#storeObstacles(erasure.id, [...progress.obstacles, text])
    }
  }

  async #runRounds(name: string, due: readonly { erasure: Erasure; progress: Progress }[]): Promise<void> {
    // All searches together take as much of the event loop's time as one.
    const context = { ...this.#context, searchRestMs: () => ERASURE_REST_MS * this.#searches.size }
    this.#searches.add(name)
    const rounds = due.map(({ erasure, progress }) => {
      progress.search = 'running'
      return (search: Search) =>
        this.#attempt(erasure, progress, () => new ErasureRound(context, erasure, search).run().then(() => []))
    })
    await runWithSharedSearches(context, rounds).finally(() => this.#searches.delete(name))
  }

  /** Resolves to what keeps the erasure from its next step. */
  async #step(erasure: Erasure, progress: Progress): Promise<readonly string[]> {
    const { image, timers, events, call, submit } = this.#context
    const { id, round, topic } = erasure
    await catchUp(this.#context)
    if ([...image().topics()].some(({ restoreId }) => restoreId !== undefined))
      return ['A restore into this cluster has not finished.']
    if (round === 0) {
      progress.search = 'waiting'
      return []
    }
    const answers = await Promise.all(
      Array.from(image().brokers(), async ({ nodeId }) => ({
        nodeId,
        reply: await call(nodeId, { kind: 'erasure-check', id, round }),
      })),
    )
    const confirmations = answers.flatMap(({ nodeId, reply }) =>
      reply.kind === 'erasure-confirmed' ? { ...reply, nodeId } : [],
    )
    const proofs = confirmations.map(({ nodeId, proof }) => `${nodeId} ${proof}`).join()
    if (confirmations.length < answers.length) {
      progress.confirmed = null
      const obstacles = answers.flatMap(({ nodeId, reply }) => {
        if (reply.kind === 'erasure-confirmed') return []
        return reply.kind === 'erasure-pending'
          ? reply.obstacles
          : `Broker ${nodeId} does not respond. Start it, or forget it.`
      })
      return [...new Set(obstacles)]
    }
    const archived = await this.#checkArchive(erasure).catch((error: unknown) => {
      progress.confirmed = null
      throw error
    })
    // Each broker answers at another moment. Two equal sets of answers prove a moment at which all files were free.
    if (progress.confirmed?.proofs !== proofs) progress.confirmed = { proofs, sinceMs: timers.nowMs() }
    else if (erasure.isLastRound) {
      const brokers = confirmations.map(({ nodeId, at }) => ({ nodeId, at }))
      const outside = await this.#listOutsideCopies(archived)
      const { kind } = await submit({ kind: 'complete-erasure', id, round, brokers, outside })
      if (kind !== 'erasure-stored') return []
      if (erasure.untraced.length > 0) events.warn('erasure-incomplete', { topic, id })
      else events.info('erasure-completed', { topic, id })
    } else if (timers.nowMs() >= progress.confirmed.sinceMs + COPY_SETTLING_MS) progress.search = 'waiting'
    return []
  }

  /** Resolves to the topics that have been archived, once no reader gets a covered record from there. */
  async #checkArchive({ orders, isLastRound }: Erasure): Promise<TopicId[]> {
    const archived: TopicId[] = []
    for (const order of orders) {
      const { obstacle, wasArchived } = await this.#context.archives.checkErasure(order, isLastRound)
      if (obstacle !== null) throw new Obstacle(obstacle)
      if (wasArchived) archived.push(order.topicId)
    }
    return archived
  }

  async #listOutsideCopies(archived: readonly TopicId[]): Promise<NonNullable<Erasure['completion']>['outside']> {
    const { archives, image } = this.#context
    const keepsVersions = archived.length > 0 && (await archives.keepsVersions())
    if (keepsVersions === null) throw new Obstacle("The archive's storage does not say whether it keeps versions.")
    const isCached = archived.some((id) => image().topicById(id)?.config.archiveCaching === 'public')
    return [...(keepsVersions ? (['archive-versions'] as const) : []), ...(isCached ? (['http-caches'] as const) : [])]
  }
}

/** Names the search that a round can share. Later rounds read only the copies, so they do not wait for a first one. */
function nameSearch({ topic, round }: Pick<Erasure, 'topic' | 'round'>): string {
  return `${topic}/${round === 0 ? 'records' : 'copies'}`
}
