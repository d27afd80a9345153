// Plans the rewrites of this broker's replicas, and checks whether its files are free of what an erasure covers.

import {
  type Erasure,
  type ErasureEnd,
  findPartition,
  OBSTACLE_CHARS_MAX,
  OBSTACLES_MAX,
} from '../../cluster/metadata/index.ts'
import { type LocalPartition, STRAY_FOLDER, TOPICS_FOLDER } from '../../data/replicas/index.ts'
import { firstReusedOffset, type TopicId } from '../../foundation/base/index.ts'
import type { ErasurePlan } from '../../storage/log/index.ts'
import { SET_ASIDE_FOLDER } from '../../storage/partition/index.ts'
import { leaderEpochOf } from '../../storage/record/index.ts'
import type { ErasureContext } from './context.ts'
import type { ErasurePeerCommandOf, ErasurePeerReplies } from './peer-commands.ts'
import { combineOrders, endIn } from './selection.ts'

const FAILURES = {
  'no-space': 'lacks the space to rewrite a segment of',
  unreadable: 'cannot read a segment of',
  'too-large': 'cannot rewrite a batch of',
}

export class LocalFiles {
  readonly #context: ErasureContext
  /** For each erasure, the state of the replicas after which the journal was last overwritten. */
  readonly #confirmations = new Map<string, { readonly proof: string; readonly at: number }>()
  /** Numbers the logs, because one that is opened again starts its version afresh. */
  readonly #logNumbers = new WeakMap<object, number>()
  #logCount = 0

  constructor(context: ErasureContext) {
    this.#context = context
  }

  /** Returns the pass that obeys all outstanding orders, or null if there are none or the replica lacks records. */
  planFor(replica: LocalPartition): ErasurePlan | null {
    const { codec, image } = this.#context
    const { topicId, partition, live } = replica
    const orders = combineOrders(codec, image().erasures.ordersFor(topicId), partition, live.eraser.serial)
    // A restore adds orders in any sequence.
    if (orders === null || replica.topic.restoreId !== undefined) return null
    const { serial, ends, end, isErased } = orders
    if (!ends.every((one) => this.#hasReached(replica, one))) return null
    return {
      serial,
      end: Math.min(live.highWatermark, end),
      isErased: isErased && ((record, bytes, at) => isErased(record, leaderEpochOf(bytes, at))),
    }
  }

  /** Whether the replica has every covered record that it will ever get. Some may have been lost. */
  #hasReached({ topicId, partition, live }: LocalPartition, { offset, epoch }: ErasureEnd): boolean {
    const { highWatermark } = live
    if (highWatermark >= Math.min(offset, firstReusedOffset(this.#context.image().losses(topicId, partition), epoch)))
      return true
    if (live.isLeading) return live.leaderEpoch > epoch && !live.isCommitUnknown && highWatermark === live.endOffset
    return highWatermark > live.startOffset && live.epochAt(highWatermark - 1) > epoch
  }

  async check({ id, round }: ErasurePeerCommandOf<'erasure-check'>): Promise<ErasurePeerReplies['erasure-check']> {
    const { image, isUpToDate, eraseJournalHalf, clock } = this.#context
    const erasure = (await isUpToDate()) ? image().erasures.get(id) : null
    if (erasure === null || erasure.round !== round) return { kind: 'coordinator-loading' }
    const { obstacles, proof, withLeftovers } = this.#inspect(erasure)
    for (const topicId of withLeftovers) await this.#context.replicas.removeLeftovers(topicId, image)
    if (obstacles.length > 0)
      return {
        kind: 'erasure-pending',
        obstacles: obstacles.slice(0, OBSTACLES_MAX).map((text) => text.slice(0, OBSTACLE_CHARS_MAX)),
      }
    if (this.#confirmations.get(id)?.proof !== proof) {
      // The journal has the latest writes, also those of files that have been rewritten or deleted.
      if (erasure.isLastRound) for (let half = 0; half < 2; half++) await eraseJournalHalf?.()
      for (const known of this.#confirmations.keys())
        if (image().erasures.get(known)?.completion) this.#confirmations.delete(known)
      this.#confirmations.set(id, { proof, at: Math.floor(clock.now()) })
    }
    return { kind: 'erasure-confirmed', ...this.#confirmations.get(id)! }
  }

  #inspect({ orders, round }: Erasure): { obstacles: string[]; proof: string; withLeftovers: Set<TopicId> } {
    const { nodeId, image, disk, replicas, codec } = this.#context
    const obstacles = new Set<string>()
    const withLeftovers = new Set<TopicId>()
    const state = [round, image().broker(nodeId)?.incarnationId]
    for (const order of orders) {
      const { topicId, topic: name } = order
      const topic = image().topicById(topicId)
      const inUse = new Set<string>()
      for (const { partition, replicas: assigned } of topic?.partitions ?? []) {
        const replica = replicas.localPartition(topicId, partition)
        if (replica !== null) inUse.add(replica.live.folder)
        if (endIn(order, partition) === undefined || (replica === null && !assigned.includes(nodeId))) continue
        const problem = replica === null ? 'has not opened' : this.#findProblem(replica, order.serial)
        if (problem !== null) obstacles.add(`Broker ${nodeId} ${problem} partition ${partition} of topic "${name}".`)
        // The passes of other erasures must not change the proof, or none would complete while more keep arriving.
        const eraser = replica?.live.eraser
        const log = eraser && this.#logNumbers.getOrInsertComputed(eraser, () => this.#logCount++)
        state.push(log, eraser?.version, findPartition(topic, partition)?.replicas.join())
      }
      const folder = `${TOPICS_FOLDER}/${topicId}`
      for (const path of disk
        .list(folder)
        .map((file) => `${folder}/${file}`)
        .filter((one) => !inUse.has(one))) {
        obstacles.add(
          `Broker ${nodeId} has yet to delete ${path}, a former replica of topic "${name}". If this lasts, restart it.`,
        )
        withLeftovers.add(topicId)
      }
      for (const aside of [SET_ASIDE_FOLDER, STRAY_FOLDER])
        for (const file of disk.list(aside).filter((one) => one.includes(topicId)))
          obstacles.add(
            `Broker ${nodeId} has records of topic "${name}" in ${aside}/${file}. Delete that from its data folder.`,
          )
    }
    return {
      obstacles: [...obstacles],
      withLeftovers,
      proof: codec.sha256(new TextEncoder().encode(state.join())).toHex(),
    }
  }

  #findProblem({ live }: LocalPartition, serial: number): string | null {
    const { eraser } = live
    if (live.damage !== null) return 'has a corrupt replica of'
    if (eraser.serial >= serial) return null
    if (eraser.failure !== null) return FAILURES[eraser.failure]
    if (live.deletableEnd('erasure') < Infinity) return 'waits for a backup that is reading'
    return eraser.isPausing ? 'waits for its next pass over' : 'has yet to rewrite'
  }
}
