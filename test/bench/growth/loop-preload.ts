// Preloaded into a broker to measure the CPU time of its event loop, which other processes on the host do not inflate.
// It serves the requests of ../probe.ts.

function readCpuMs(): number {
  // This makes the kernel update the time of the running thread, which could otherwise be a scheduler tick behind.
  process.cpuUsage()
  const { user, system } = process.threadCpuUsage()
  return (user + system) / 1_000
}

let startMs = readCpuMs()
let sampledMs = startMs
let holdMs = 0

function sample(): void {
  const nowMs = readCpuMs()
  holdMs = Math.max(holdMs, nowMs - sampledMs)
  sampledMs = nowMs
}

setInterval(sample, Number(process.env.PROBE_INTERVAL_MS)).unref()
Bun.serve({
  unix: process.env.PROBE_SOCKET,
  fetch({ url }) {
    if (url.endsWith('/heap')) {
      Bun.gc(true)
      return Response.json(process.memoryUsage().heapUsed)
    }
    sample()
    const cost = { cpuMs: sampledMs - startMs, holdMs }
    startMs = sampledMs
    holdMs = 0
    return Response.json(cost)
  },
}).unref()
