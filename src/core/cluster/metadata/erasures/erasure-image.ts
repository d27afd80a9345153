// The erasures of a cluster. An erasure outlives its topic, because its copies and its receipt do.

import { PersistentMap, type TopicId } from '../../../foundation/base/index.ts'
import type { ErasureHeader, ErasureOrder, ErasureRecord } from './erasure-records.ts'

export interface Erasure extends ErasureHeader {
  readonly orders: readonly ErasureOrder[]
  readonly obstacles: readonly string[]
}

export interface OrderInForce {
  readonly erasure: Erasure
  readonly order: ErasureOrder
}

export class ErasureImage {
  static readonly empty = new ErasureImage(PersistentMap.empty())
  readonly #erasures: PersistentMap<Erasure>
  #ordersByTopic: ReadonlyMap<TopicId, readonly OrderInForce[]> | null = null
  #pendingTopics: ReadonlySet<TopicId> | null = null
  #tombstoneTimes: Map<TopicId, number[]> | null = null

  private constructor(erasures: PersistentMap<Erasure>) {
    this.#erasures = erasures
  }

  get size(): number {
    return this.#erasures.size
  }

  get(id: string): Erasure | null {
    return this.#erasures.get(id) ?? null
  }

  /** Returns all erasures, oldest first. */
  list(): Erasure[] {
    return [...this.#erasures.values()].sort((a, b) => a.requestedAt - b.requestedAt || (a.id < b.id ? -1 : 1))
  }

  /** Returns the erasures that still have their fingerprints, oldest first. Replicas obey their orders. */
  inForce(): Erasure[] {
    return this.list().filter(({ keys }) => keys.length > 0)
  }

  ordersFor(topicId: TopicId): readonly OrderInForce[] {
    this.#ordersByTopic ??= Map.groupBy(
      this.inForce().flatMap((erasure) => erasure.orders.map((order) => ({ erasure, order }))),
      ({ order }) => order.topicId,
    )
    return this.#ordersByTopic.get(topicId) ?? []
  }

  /** The topics for which a pending erasure has an order. */
  get pendingTopics(): ReadonlySet<TopicId> {
    const isPending = ({ completion }: Erasure): boolean => completion === undefined
    this.#pendingTopics ??= new Set(
      this.list()
        .filter(isPending)
        .flatMap(({ orders }) => orders.map(({ topicId }) => topicId)),
    )
    return this.#pendingTopics
  }

  /** Returns the completion times of the erasures that may have written tombstones to a topic, in ascending order. */
  tombstoneTimesOf(topicId: TopicId): readonly number[] {
    if (this.#tombstoneTimes === null) {
      this.#tombstoneTimes = new Map()
      const completed = [...this.#erasures.values()].filter(({ completion }) => completion !== undefined)
      for (const erasure of completed.sort((a, b) => a.completion!.at - b.completion!.at))
        for (const id of listTombstoneTopics(erasure))
          this.#tombstoneTimes.getOrInsert(id, []).push(erasure.completion!.at)
    }
    return this.#tombstoneTimes.get(topicId) ?? []
  }

  /** Whether an order may have removed a record of the partition at or after the offset. */
  coversFrom(topicId: TopicId, partition: number, offset: number): boolean {
    return this.ordersFor(topicId).some(({ order }) =>
      order.ends.some((end) => end.partition === partition && end.offset > offset),
    )
  }

  apply(record: ErasureRecord): ErasureImage {
    const before = this.get(record.id)
    if (record.kind === 'erasure-removed') return new ErasureImage(this.#erasures.without(record.id))
    const after = applyToErasure(before, record)
    return after === null ? this : new ErasureImage(this.#erasures.with(record.id, after))
  }

  *snapshotRecords(): Iterable<ErasureRecord> {
    for (const erasure of this.list()) yield* recordsOfErasure(erasure)
  }
}

/** Lists the topics to which an erasure may have written tombstones: its own, and those of the results. */
export function listTombstoneTopics({ topicId, hasTombstones, orders }: Erasure): TopicId[] {
  const withResults = orders.filter(({ erases }) => erases === 'results')
  return [...new Set([...(hasTombstones ? [topicId] : []), ...withResults.map((order) => order.topicId)])]
}

export function* recordsOfErasure({ orders, obstacles, ...header }: Erasure): Iterable<ErasureRecord> {
  const { id } = header
  yield { kind: 'erasure-put', ...header }
  for (const order of orders) yield { kind: 'erasure-ordered', id, ...order }
  if (obstacles.length > 0) yield { kind: 'erasure-blocked', id, obstacles }
}

function applyToErasure(
  before: Erasure | null,
  record: Exclude<ErasureRecord, { kind: 'erasure-removed' }>,
): Erasure | null {
  if (record.kind === 'erasure-put') {
    const { kind: _, ...header } = record
    return { ...header, orders: before?.orders ?? [], obstacles: [] }
  }
  if (before === null) return null
  if (record.kind === 'erasure-blocked') return { ...before, obstacles: record.obstacles }
  if (record.kind === 'erasure-expired') {
    const orders = before.orders.map((order) => {
      const { keys: _, ...kept } = order
      return { ...kept, ends: [] }
    })
    const schedules = before.schedules && { schedules: { ...before.schedules, names: [] } }
    return { ...before, keys: [], keyHashes: [], earlier: [], origins: [], orders, ...schedules }
  }
  const { kind: _, id: _id, ...order } = record
  return { ...before, orders: [...before.orders.filter(({ name }) => name !== order.name), order] }
}
