// Measures loads that run in the process of the comparison itself.

import type { Deployment } from './deployment.ts'

/** Runs for about `seconds`, and returns the number of completed operations. */
export type TimedLoad = (seconds: number) => Promise<number>

/** Returns a load in which each of `clients` repeats `operate`. */
export function repeatFor(clients: number, operate: (client: number) => Promise<unknown>): TimedLoad {
  return async (seconds) => {
    const endMs = performance.now() + seconds * 1_000
    let count = 0
    const repeat = async (client: number): Promise<void> => {
      for (; performance.now() < endMs; count++) await operate(client)
    }
    await Promise.all(Array.from({ length: clients }, (_, client) => repeat(client)))
    return count
  }
}

/** Returns the operations per second, and the CPU time of all servers per operation in microseconds. */
export async function measureLoad(deployment: Deployment, load: TimedLoad, seconds: number): Promise<number[]> {
  const [startMs, cpuBefore] = [performance.now(), deployment.cpuSeconds]
  const count = await load(seconds)
  return [(count * 1_000) / (performance.now() - startMs), ((deployment.cpuSeconds - cpuBefore) * 1e6) / count]
}
