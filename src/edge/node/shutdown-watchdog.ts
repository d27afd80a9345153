// Ends a shutdown that waits for a hung disk. Closing many partitions can take minutes on a disk that works, so the
// deadline applies only while no sync completes. Exiting is as safe as a crash.

import type { FileSystemDisk } from '../host/index.ts'

const CHECK_INTERVAL_MS = 250
/** A disk counts as hung if syncs are pending and none has completed for this long. */
const HUNG_DISK_MS = 10_000

/** Calls `onHung` if the disk hangs at any time after `drainMs`. Disposing of the result ends the watch. */
export function watchShutdown(
  { syncCounts }: FileSystemDisk,
  drainMs: number,
  onHung: (stalledMs: number) => void,
): Disposable {
  const deadlineMs = performance.now() + drainMs
  let { completed } = syncCounts
  let stalledMs = 0
  return setInterval(() => {
    const isStalled = syncCounts.completed === completed && syncCounts.started > completed
    stalledMs = isStalled ? stalledMs + CHECK_INTERVAL_MS : 0
    completed = syncCounts.completed
    if (stalledMs >= HUNG_DISK_MS && performance.now() >= deadlineMs) onHung(stalledMs)
  }, CHECK_INTERVAL_MS)
}
