// Ends a simulation in which one seed spins. A loop of promises that waits for nothing holds the thread, so no timer of that thread fires:
// the watchdog has a thread of its own. It counts processor time, so that a machine that is busy or paused does not set it off.

import { writeSync } from 'node:fs'
import { isMainThread, Worker, workerData } from 'node:worker_threads'

const LOOK_MS = 200

interface Watched {
  /** How many seeds have begun, and the last of them. */
  readonly progress: Float64Array
  readonly seedSecondsMax: number
}

/** Returns what to call as a seed begins. Where one takes more than `seedSecondsMax`, it is named and the process is killed. */
export function watchSeeds(seedSecondsMax: number): (seed: number) => void {
  const progress = new Float64Array(new SharedArrayBuffer(2 * Float64Array.BYTES_PER_ELEMENT))
  new Worker(import.meta.path, { workerData: { progress, seedSecondsMax } satisfies Watched }).unref()
  return (seed) => progress.set([progress[0] + 1, seed])
}

function watch({ progress, seedSecondsMax }: Watched): void {
  let begun = -1
  let begunAtSeconds = 0
  setInterval(() => {
    const seconds = process.cpuUsage().user / 1e6
    if (progress[0] !== begun) [begun, begunAtSeconds] = [progress[0], seconds]
    if (seconds - begunAtSeconds <= seedSecondsMax) return
    writeSync(1, `seed ${progress[1]}: has not ended after ${seedSecondsMax} s of processor\n`)
    process.kill(process.pid, 'SIGKILL')
  }, LOOK_MS)
}

if (!isMainThread) watch(workerData as Watched)
