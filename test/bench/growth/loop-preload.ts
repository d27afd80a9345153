// Preloaded into a broker to measure the CPU time of its event loop, which other processes on the host do not inflate.
// A request to the Unix socket `$GROWTH_SOCKET` returns the cost since the previous request.

import { readFileSync } from 'node:fs'

/** A hold can be overstated by this interval and by a tick of the kernel's scheduler. */
const SAMPLE_INTERVAL_MS = 4

const readCpuMs = (): number => Number.parseInt(readFileSync('/proc/thread-self/schedstat', 'latin1')) / 1e6
let startMs = readCpuMs()
let sampledMs = startMs
let holdMs = 0

function sample(): void {
  const nowMs = readCpuMs()
  holdMs = Math.max(holdMs, nowMs - sampledMs)
  sampledMs = nowMs
}

setInterval(sample, SAMPLE_INTERVAL_MS).unref()
Bun.serve({
  unix: process.env.GROWTH_SOCKET,
  fetch() {
    sample()
    const cost = { cpuMs: sampledMs - startMs, holdMs }
    startMs = sampledMs
    holdMs = 0
    return Response.json(cost)
  },
}).unref()
