// Decides whether a worker holds jobs that other workers could run. The broker does not see whether a worker runs its jobs,
// buffers them or hangs, so it relies on three signs: the worker finishes the jobs of one response one after another, it
// keeps jobs for far longer than jobs usually run, or other workers have nothing to do.

/** The worker that is most likely to keep jobs from others. */
export interface Hoard {
  readonly receiver: string
  readonly count: number
  /** The age of its oldest lease. */
  readonly ageMs: number
  /** The number of its jobs in leases of which it has long finished none. */
  readonly stalledCount: number
  /** Whether it has been finishing the jobs of one response one after another. */
  readonly isSerial: boolean
  /** Whether other workers are asking for jobs, and hold far fewer. */
  readonly hasIdlePeers: boolean
}

/** The times from the start of a lease to the acknowledgements of its jobs. */
export interface LeaseRuns {
  readonly firstMs: number
  readonly latestMs: number
}

interface HeldLease {
  readonly count: number
  readonly ageMs: number
  readonly runs: LeaseRuns | undefined
}

export interface Holding {
  readonly receiver: string
  readonly leases: readonly HeldLease[]
  /** The number of its receive requests in progress. Several workers can share a name. */
  readonly requestCount: number
  /** Whether it has been asking for jobs without getting any. */
  readonly isUnserved: boolean
}

const HOARD_JOBS_MIN = 10
const HOARD_AGE_MS_MIN = 3_000
/** Jobs that run at the same time rarely differ by this factor, and an idle peer holds this many times fewer. */
const DISPARITY = 3
/** A lease is stalled if none of its jobs has finished for this time, and for this many usual runs. */
const STALL_MS_MIN = 10_000
const STALL_RUNS_MIN = 10

/** Returns the worker with the most stalled jobs, or else one that has held many for some time. `runMs` is the usual run. */
export function findHoard(holdings: readonly Holding[], runMs = 0): Hoard | undefined {
  const countOf = ({ leases }: Holding, isCounted: (lease: HeldLease) => boolean = () => true): number =>
    leases.reduce((sum, lease) => sum + (isCounted(lease) ? lease.count : 0), 0)
  const isStalled = ({ ageMs, runs }: HeldLease): boolean =>
    ageMs - (runs?.latestMs ?? 0) >= Math.max(STALL_MS_MIN, STALL_RUNS_MIN * runMs)
  const isSuspect = (holding: Holding): boolean =>
    holding.leases.some(isStalled) || countOf(holding, ({ ageMs }) => ageMs >= HOARD_AGE_MS_MIN) >= HOARD_JOBS_MIN
  const top = holdings
    .filter(isSuspect)
    .sort((a, b) => countOf(b, isStalled) - countOf(a, isStalled) || countOf(b) - countOf(a))
    .at(0)
  if (top === undefined) return undefined
  const count = countOf(top)
  return {
    receiver: top.receiver,
    count,
    ageMs: top.leases.reduce((oldestMs, { ageMs }) => Math.max(oldestMs, ageMs), 0),
    stalledCount: countOf(top, isStalled),
    isSerial: top.leases.some(
      ({ runs }) => runs !== undefined && runs.latestMs >= Math.max(HOARD_AGE_MS_MIN, DISPARITY * runs.firstMs),
    ),
    hasIdlePeers: holdings.some(
      (other) => other.isUnserved && (other === top ? top.requestCount > 1 : DISPARITY * countOf(other) < count),
    ),
  }
}

/** Whether the signs are strong enough to name the worker as the queue's limit. */
export function isHoarding(hoard: Hoard | undefined, hasWaiting: boolean, runMs: number | undefined): boolean {
  if (hoard === undefined) return false
  const { count, stalledCount, isSerial, hasIdlePeers } = hoard
  // Without a usual run to compare with, the jobs may just be long.
  if (stalledCount >= HOARD_JOBS_MIN && (runMs !== undefined || hasIdlePeers)) return true
  if (stalledCount > 0 && runMs !== undefined && (!hasWaiting || hasIdlePeers)) return true
  return !hasWaiting && count >= HOARD_JOBS_MIN && (isSerial || hasIdlePeers)
}
