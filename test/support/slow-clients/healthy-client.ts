// A client that uses other topics beside a crowd. It has a thread of its own, so that its timings do not include the
// work of the crowd's clients.

import { isMainThread, Worker, workerData, parentPort } from 'node:worker_threads'
import { once } from 'node:events'

export const [HEALTHY_TOPIC, BATCH_TOPIC] = ['healthy', 'healthy-batches']
/** An ordinary batch, which is above the allowance of a connection. */
const BATCH = 'x'.repeat(100_000)
const PAUSE_MS = 100

export interface HealthyReport {
  readonly healthyErrors: string[]
  healthyMsMax: number
  /** The request that took longest, and when it began. */
  slowest: string
}

/** Uses every broker until the returned function is called. */
export async function startHealthyClient(urls: readonly string[]): Promise<() => Promise<HealthyReport>> {
  const worker = new Worker(import.meta.path, { workerData: urls })
  await once(worker, 'message')
  return async () => {
    worker.postMessage('stop')
    const [report] = await once(worker, 'message')
    await worker.terminate()
    return report
  }
}

/** Writes, fetches and receives small records, and writes batches. */
async function useBroker(url: string, report: HealthyReport, isOver: () => boolean): Promise<void> {
  const topic = `${url}/v1/topics/${HEALTHY_TOPIC}`
  const requests: [string, RequestInit][] = [
    [`${topic}/records`, { method: 'POST', body: 'small' }],
    [`${url}/v1/topics/${BATCH_TOPIC}/records`, { method: 'POST', body: BATCH }],
    [`${topic}/records?from=earliest&limit=10`, {}],
    [`${topic}/queues/work/receive?ack=now`, { method: 'POST' }],
  ]
  const firstMs = performance.now()
  do {
    for (const [target, init] of requests) {
      const startMs = performance.now()
      const response = await fetch(target, init).catch((error: unknown) => new Response(String(error), { status: 599 }))
      const text = await response.text()
      if (!response.ok) report.healthyErrors.push(`${target}: ${text}`)
      const tookMs = performance.now() - startMs
      if (tookMs <= report.healthyMsMax) continue
      report.healthyMsMax = tookMs
      report.slowest = `${new URL(target).pathname} after ${Math.round(startMs - firstMs)} ms`
    }
    await Bun.sleep(PAUSE_MS)
  } while (!isOver())
}

if (!isMainThread) {
  const report: HealthyReport = { healthyErrors: [], healthyMsMax: 0, slowest: '' }
  let isOver = false
  parentPort!.on('message', () => (isOver = true))
  parentPort!.postMessage('started')
  void Promise.all((workerData as string[]).map((url) => useBroker(url, report, () => isOver))).then(() =>
    parentPort!.postMessage(report),
  )
}
