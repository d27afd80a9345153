// Tracks the receivers of one queue on its coordinator: who is waiting for records, who holds each lease, and when each
// was last active. The state is in memory only, so it starts empty after a failover and fills as receivers reconnect.

import { limits } from '../../foundation/base/index.ts'
import { JobDurations } from './job-durations.ts'
import type { QueueState } from './machine/state/queue.ts'
import { pushOrigin } from './machine/stored/push-settings.ts'
import { AttemptOutcomes, type RecentFailures } from './attempt-outcomes.ts'
import { SILENT_MS_MAX } from './limits/causes.ts'
import { findHoard, type Hoard, type Holding, type LeaseRuns } from './limits/hoarding.ts'
import type { CompletedRun, DeliveryReceipt } from './machine/commands.ts'

export const RECEIVER_TRANSPORTS = ['http', 'websocket', 'sqs', 'push'] as const

/** Identifies a receiver. Requests with the same name and transport count as one receiver. */
export interface ReceiverId {
  readonly name: string
  readonly transport: (typeof RECEIVER_TRANSPORTS)[number]
}

export interface ReceiverStatus extends ReceiverId {
  readonly inFlight: number
  readonly lastActiveAt: number
}

export interface QueueReceivers {
  /** The receivers that hold leases or were active within `QUEUE_RECEIVER_IDLE_MS`, sorted by name. */
  readonly active: readonly ReceiverStatus[]
  /** How long no receiver has been active. It is at most the time for which this coordinator has known the queue. */
  readonly silentMs: number
  /** The recent means of `ReceiverTracker.waits` and `runs`. */
  readonly waitMs?: number | undefined
  readonly runMs?: number | undefined
  /** The wall-clock time of the oldest current lease. Absent if there is none, or if an earlier coordinator granted one. */
  readonly oldestLeasedAt?: number | undefined
  /** Present if many recent attempts have failed. */
  readonly failing?: RecentFailures | undefined
  /** Present if most recent deliveries were postponed instead of completed. */
  readonly isPostponing?: true | undefined
  /** Present if every holder of a lease has been silent for much longer than jobs usually run. It is the shortest silence. */
  readonly holdersSilentMs?: number | undefined
  readonly hoard?: Hoard | undefined
}

export interface TrackedReceiver extends ReceiverId {
  /** Number of receive requests in progress. */
  requestCount: number
  /** Monotonic time of the latest request, response or settlement. */
  activeAtMs: number
  /** The monotonic time of the first request since its latest job, or infinity if it has sent none. */
  askingSinceMs: number
}

interface LeaseHolder {
  readonly receiver: TrackedReceiver
  readonly leasedAtMs: number
  readonly returned: ReadonlySet<number> | undefined
  runs: LeaseRuns | undefined
  /** The times of its provisional acknowledgements, by offset. */
  finishedAtMs?: Map<number, number>
  /** Whether the previous sweep found no leased record. The holder is kept until the next one for late lookups. */
  hasEnded: boolean
}

/** A receiver that gets a job within this time has not been idle. */
const UNSERVED_MS_MIN = 1_000
const LEASES_PER_SWEEP_MIN = 256

export class ReceiverTracker {
  /** The times from the append of a job to its first lease, and from a lease to its acknowledgement. */
  readonly waits = new JobDurations()
  readonly runs = new JobDurations()
  readonly outcomes = new AttemptOutcomes()
  /** Counts each postponement as a failure. */
  readonly postponements = new AttemptOutcomes()
  readonly #queue: QueueState
  readonly #receivers = new Map<string, TrackedReceiver>()
  readonly #holders = new Map<string, LeaseHolder>()
  /** The leases of earlier coordinators. */
  #inherited: Set<string>
  #sweepAtSize = LEASES_PER_SWEEP_MIN
  /** Number of receive requests in progress, including those of receivers that are not listed. */
  #requestCount = 0
  #activeAtMs: number

  constructor(queue: QueueState, nowMs: number) {
    this.#queue = queue
    this.#inherited = new Set(this.#leasedCounts().keys())
    this.#activeAtMs = nowMs
  }

  /** Registers the start of a receive request. Pass the result to `endRequest`. */
  beginRequest({ name, transport }: ReceiverId, nowMs: number): TrackedReceiver {
    const key = `${transport}/${name}`
    let receiver = this.#receivers.get(key)
    if (receiver === undefined) {
      receiver = { name, transport, requestCount: 0, activeAtMs: nowMs, askingSinceMs: nowMs }
      if (this.#receivers.size >= limits.QUEUE_RECEIVERS_MAX) this.#evictLeastActive()
      if (this.#receivers.size < limits.QUEUE_RECEIVERS_MAX) this.#receivers.set(key, receiver)
    }
    receiver.requestCount++
    receiver.askingSinceMs = Math.min(receiver.askingSinceMs, nowMs)
    this.#requestCount++
    return receiver
  }

  /** Registers the end of a receive request, and the leases that the receiver got. */
  endRequest(
    receiver: TrackedReceiver,
    leases: readonly { readonly lease: string; readonly returned?: ReadonlySet<number> }[],
    nowMs: number,
  ): void {
    receiver.requestCount--
    this.#requestCount--
    receiver.activeAtMs = this.#activeAtMs = nowMs
    if (leases.length > 0) receiver.askingSinceMs = receiver.requestCount > 0 ? nowMs : Infinity
    if (this.#holders.size >= this.#sweepAtSize) this.#sweepHolders()
    for (const { lease, returned } of leases)
      this.#holders.set(lease, { receiver, leasedAtMs: nowMs, returned, runs: undefined, hasEnded: false })
  }

  /** Registers a settlement of records of this lease. */
  settled(lease: string, nowMs: number): void {
    this.#activeAtMs = nowMs
    const holder = this.#holders.get(lease)
    if (holder !== undefined) holder.receiver.activeAtMs = nowMs
  }

  /** Registers a provisional acknowledgement, so that its wait for the disk does not count as part of the job's run. */
  finished({ lease, offset }: DeliveryReceipt, nowMs: number): void {
    const holder = this.#holders.get(lease)
    if (holder !== undefined) (holder.finishedAtMs ??= new Map()).set(offset, nowMs)
  }

  /** Returns the time of a job's provisional acknowledgement, if it had one. */
  finishedAtMs({ lease, offset }: DeliveryReceipt): number | undefined {
    return this.#holders.get(lease)?.finishedAtMs?.get(offset)
  }

  /** Registers the acknowledgement of `count` jobs of this lease. */
  completed(lease: string, count: number, nowMs: number): void {
    this.outcomes.noteCompleted(count, nowMs)
    this.postponements.noteCompleted(count, nowMs)
    const holder = this.#holders.get(lease)
    if (holder === undefined) return
    const runMs = nowMs - holder.leasedAtMs
    this.runs.observe(runMs, count, nowMs)
    holder.runs = { firstMs: holder.runs?.firstMs ?? runMs, latestMs: runMs }
  }

  /** Returns the holder of a current or recent lease, or null if an earlier coordinator granted the lease. */
  holderOf(lease: string): ReceiverId | null {
    return this.#holders.get(lease)?.receiver ?? null
  }

  /** Returns the monotonic time at which a lease was granted, under the same conditions as `holderOf`. */
  leasedAtMs(lease: string): number | null {
    return this.#holders.get(lease)?.leasedAtMs ?? null
  }

  /** Whether any of these jobs had been delivered before a lease in an attempt that no longer counts. */
  hasReturned({ lease, offset, count }: CompletedRun): boolean {
    const returned = this.#holders.get(lease)?.returned
    return returned?.values().some((one) => one >= offset && one < offset + count) === true
  }

  /** `nowMs` is the monotonic time, and `wallMs` is the same moment on the wall clock. */
  status(nowMs: number, wallMs: number): QueueReceivers {
    const leases = new Map<TrackedReceiver, Holding['leases'][number][]>()
    let oldestMs = Infinity
    let holdersSilentMs = Infinity
    for (const [lease, count] of this.#leasedCounts()) {
      const { receiver, leasedAtMs, runs } = this.#holders.get(lease) ?? {}
      // Any other lease without a holder is about to be delivered.
      oldestMs = Math.min(oldestMs, leasedAtMs ?? (this.#inherited.has(lease) ? -Infinity : nowMs))
      const silentMs =
        receiver === undefined ? this.silentMs(nowMs) : receiver.requestCount > 0 ? 0 : nowMs - receiver.activeAtMs
      holdersSilentMs = Math.min(holdersSilentMs, silentMs)
      if (receiver !== undefined) leases.getOrInsert(receiver, []).push({ count, ageMs: nowMs - leasedAtMs!, runs })
    }
    const push = this.#queue.record?.settings.push ?? null
    const active: ReceiverStatus[] = []
    const holdings: Holding[] = []
    for (const receiver of this.#receivers.values()) {
      const { name, transport, requestCount } = receiver
      const idleMs = receiver.requestCount > 0 ? 0 : nowMs - receiver.activeAtMs
      // A pusher does not ask for records while its endpoint is down, but it remains the queue's receiver.
      const isPresent =
        transport === 'push' ? push !== null && pushOrigin(push.url) === name : idleMs < limits.QUEUE_RECEIVER_IDLE_MS
      const own = leases.get(receiver) ?? []
      if (!isPresent && own.length === 0) continue
      const inFlight = own.reduce((sum, { count }) => sum + count, 0)
      active.push({ name, transport, inFlight, lastActiveAt: wallMs - idleMs })
      const isUnserved = idleMs < SILENT_MS_MAX && nowMs - receiver.askingSinceMs >= UNSERVED_MS_MIN
      holdings.push({ receiver: name, leases: own, requestCount, isUnserved })
    }
    active.sort((a, b) => Number(a.name > b.name) - Number(a.name < b.name))
    const runMs = this.runs.recentMeanMs(nowMs)
    const areSilent =
      push === null && holdersSilentMs > Math.max(SILENT_MS_MAX, 2 * (runMs ?? 0)) && holdersSilentMs < Infinity
    return {
      active,
      failing: this.outcomes.findFailing(nowMs),
      isPostponing: this.postponements.findFailing(nowMs)?.isMost === true ? true : undefined,
      holdersSilentMs: areSilent ? holdersSilentMs : undefined,
      hoard: push === null ? findHoard(holdings, runMs) : undefined,
      silentMs: this.silentMs(nowMs),
      waitMs: this.waits.recentMeanMs(nowMs),
      runMs,
      oldestLeasedAt: Number.isFinite(oldestMs) ? Math.round(wallMs - nowMs + oldestMs) : undefined,
    }
  }

  /** See `QueueReceivers.silentMs`. */
  silentMs(nowMs: number): number {
    return this.#requestCount > 0 ? 0 : nowMs - this.#activeAtMs
  }

  #evictLeastActive(): void {
    let oldest: string | null = null
    let oldestAtMs = Infinity
    for (const [key, { requestCount, activeAtMs }] of this.#receivers)
      if (requestCount === 0 && activeAtMs < oldestAtMs) [oldest, oldestAtMs] = [key, activeAtMs]
    if (oldest !== null) this.#receivers.delete(oldest)
  }

  #sweepHolders(): void {
    const leased = this.#leasedCounts()
    this.#inherited = this.#inherited.intersection(leased)
    for (const [lease, holder] of this.#holders) {
      const hasEnded = !leased.has(lease)
      if (hasEnded && holder.hasEnded) this.#holders.delete(lease)
      holder.hasEnded = hasEnded
    }
    this.#sweepAtSize = this.#holders.size + Math.max(LEASES_PER_SWEEP_MIN, leased.size)
  }

  /** Returns the number of records of each lease. */
  #leasedCounts(): Map<string, number> {
    const counts = new Map<string, number>()
    for (const partition of this.#queue.partitions.values())
      for (const { lease, count } of partition.runsIn('leased')) counts.set(lease!, (counts.get(lease!) ?? 0) + count)
    return counts
  }
}
