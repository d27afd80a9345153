// Implements `broker.erasures`. Any broker accepts a request, and every broker rewrites its own replicas. The controller
// drives the pending erasures through their rounds, one step at a time, and stores what blocks each of them.

import {
  type Erasure,
  ERASURE_FINGERPRINTS_MS,
  OBSTACLE_CHARS_MAX,
  OBSTACLES_MAX,
} from '../../cluster/metadata/index.ts'
import type { LocalPartition } from '../../data/replicas/index.ts'
import type { TopicId } from '../../foundation/base/index.ts'
import type { ErasurePlan } from '../../storage/log/index.ts'
import type { CoordinatorServiceLifecycle, PeerCommandRegistry } from '../coordinator/index.ts'
import { COPY_TIMEOUT_MS } from '../redelivery/index.ts'
import { catchUp, type ErasureContext, Obstacle } from './context.ts'
import { cancelLocalDelayed, cancelLocalJobs, listLocalQueues } from './coordinator-steps.ts'
import { LocalFiles } from './local-files.ts'
import { ERASURE_PROTOCOL, type ErasurePeerCommand, type ErasurePeerReplies } from './peer-commands.ts'
import { type ErasureRequest, type ErasureRequestResult, requestErasure } from './requests.ts'
import { ErasureRound } from './round.ts'

const STEP_INTERVAL_MS = 3_000
/** An erasure that stays blocked is tried less often, because a round reads its topics. */
const STEP_INTERVAL_MS_MAX = 5 * 60_000
/** A copy whose record was read just before the rewrite is stored or has failed after this time. */
const COPY_SETTLING_MS = COPY_TIMEOUT_MS + 5_000

/** What the driving broker remembers about an erasure. Another one starts without it. */
interface Progress {
  readonly round: number
  readonly sinceMs: number
  nextStepAtMs: number
  /** The answers of all brokers to the previous check, if each has confirmed. */
  confirmed: { readonly proofs: string; readonly sinceMs: number } | null
}

export class ErasureService implements CoordinatorServiceLifecycle {
  readonly #context: ErasureContext
  readonly #files: LocalFiles
  readonly #progress = new Map<string, Progress>()
  #isRunning = false
  #isStepping = false

  constructor({ commands, ...context }: Omit<ErasureContext, 'call'> & { readonly commands: PeerCommandRegistry }) {
    this.#context = { ...context, call: commands.register(ERASURE_PROTOCOL, (command) => this.#handle(command)) }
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
    return requestErasure(this.#context, request)
  }

  planFor(replica: LocalPartition): ErasurePlan | null {
    return this.#context.image().erasures.size === 0 ? null : this.#files.planFor(replica)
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
      case 'erasure-check':
        return this.#files.check(command)
    }
  }

  async #stepAll(): Promise<void> {
    const { image, clock, timers, events, isController, submit } = this.#context
    for (const erasure of image().erasures.inForce()) {
      const { id, round, completion } = erasure
      if (!this.#isRunning || !isController()) return
      if (completion !== undefined) {
        this.#progress.delete(id)
        if (clock.now() >= completion.at + ERASURE_FINGERPRINTS_MS) await submit({ kind: 'expire-erasure', id })
        continue
      }
      if (this.#progress.get(id)?.round !== round)
        this.#progress.set(id, { round, sinceMs: timers.nowMs(), nextStepAtMs: 0, confirmed: null })
      const progress = this.#progress.get(id)!
      if (timers.nowMs() < progress.nextStepAtMs) continue
      const obstacles = await this.#step(erasure, progress).catch((error: unknown) => {
        if (error instanceof Obstacle) return [error.message]
        events.error('erasure-failed', { id, why: String(error) })
        return ['A step has failed. See the event erasure-failed in the log of the controller.']
      })
      const waitedMs = timers.nowMs() - progress.sinceMs
      progress.nextStepAtMs = timers.nowMs() + Math.min(Math.max(STEP_INTERVAL_MS, waitedMs / 20), STEP_INTERVAL_MS_MAX)
      const listed = obstacles.slice(0, OBSTACLES_MAX).map((text) => text.slice(0, OBSTACLE_CHARS_MAX))
      if (listed.join() !== image().erasures.get(id)?.obstacles.join())
        await submit({ kind: 'block-erasure', id, obstacles: listed })
    }
  }

  /** Resolves to what keeps the erasure from its next step. */
  async #step(erasure: Erasure, progress: Progress): Promise<readonly string[]> {
    const { image, timers, events, call, submit } = this.#context
    const { id, round, topic } = erasure
    await catchUp(this.#context)
    if ([...image().topics()].some(({ restoreId }) => restoreId !== undefined))
      return ['A restore into this cluster has not finished.']
    if (round === 0) return new ErasureRound(this.#context, erasure).run().then(() => [])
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
    } else if (timers.nowMs() >= progress.confirmed.sinceMs + COPY_SETTLING_MS)
      await new ErasureRound(this.#context, erasure).run()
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
