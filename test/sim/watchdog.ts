// Kills a simulation if one seed runs in a busy loop. An endless chain of microtasks blocks all timers of its thread,
// so the watchdog runs in a worker thread. It measures CPU time, so that a busy or paused host does not trigger it.

import { writeSync } from 'node:fs'
import { isMainThread, Worker, workerData } from 'node:worker_threads'

const CHECK_INTERVAL_MS = 200

interface WatchdogWorkerData {
  /** Shared memory with the number of started seeds and the current seed. */
  readonly progress: Float64Array
  readonly seedSecondsMax: number
}

/**
 * Starts the watchdog and returns a function to call at the start of each seed. If a seed uses more than
 * `seedSecondsMax` of CPU time, the watchdog prints it and kills the process.
 */
export function watchSeeds(seedSecondsMax: number): (seed: number) => void {
  const progress = new Float64Array(new SharedArrayBuffer(2 * Float64Array.BYTES_PER_ELEMENT))
  new Worker(import.meta.path, { workerData: { progress, seedSecondsMax } satisfies WatchdogWorkerData }).unref()
  return (seed) => progress.set([progress[0] + 1, seed])
}

function watch({ progress, seedSecondsMax }: WatchdogWorkerData): void {
  let begun = -1
  let begunAtSeconds = 0
  setInterval(() => {
    const seconds = process.cpuUsage().user / 1e6
    if (progress[0] !== begun) [begun, begunAtSeconds] = [progress[0], seconds]
    if (seconds - begunAtSeconds <= seedSecondsMax) return
    writeSync(1, `seed ${progress[1]}: exceeded the limit of ${seedSecondsMax} s of CPU time\n`)
    process.kill(process.pid, 'SIGKILL')
  }, CHECK_INTERVAL_MS)
}

if (!isMainThread) watch(workerData as WatchdogWorkerData)
