// Measures loads that run in the process of the comparison itself.

import type { Deployment } from './deployment.ts'
import { LoadGenerator, type LoadRequest } from '../load.ts'
import { readCpuSeconds } from './processes.ts'
import { rateAndCpuMetrics } from './results.ts'
import type { ComparisonRun } from './run.ts'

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
export async function measureLoad(
  deployment: Pick<Deployment, 'cpuSeconds'>,
  load: TimedLoad,
  seconds: number,
): Promise<number[]> {
  const [startMs, cpuBefore] = [performance.now(), deployment.cpuSeconds]
  const count = await load(seconds)
  return [(count * 1_000) / (performance.now() - startMs), ((deployment.cpuSeconds - cpuBefore) * 1e6) / count]
}

/** Returns a load that repeats `requests`, with `total` connections divided among the servers. */
export function replayRequests(
  servers: readonly { port: number }[],
  requests: readonly LoadRequest[],
  total: number,
  operationsPerRequest = 1,
): TimedLoad {
  return async (seconds) => {
    const connections = total / servers.length
    const generators = await Promise.all(servers.map(({ port }) => LoadGenerator.open({ port, connections, requests })))
    try {
      const samples = await Promise.all(generators.map((generator) => generator.measure(seconds)))
      return operationsPerRequest * samples.reduce((sum, sample) => sum + sample.requests, 0)
    } finally {
      for (const generator of generators) generator.close()
    }
  }
}

/** Compares ways of doing the same work on one broker. Each load counts records, and has a column of its own. */
export async function compareVariants(
  run: ComparisonRun,
  { pid }: { pid: number },
  section: string,
  label: string,
  loads: Readonly<Record<string, TimedLoad>>,
  beforeRound?: () => Promise<unknown>,
): Promise<void> {
  const broker = {
    get cpuSeconds() {
      return readCpuSeconds(pid)
    },
  }
  const variants = Object.entries(loads).map(([name, load]) => ({ name, load }))
  await run.interleaveRates(rateAndCpuMetrics(section, label, 'record'), variants, async ({ load }, { seconds }) => {
    await beforeRound?.()
    return measureLoad(broker, load, seconds)
  })
}
