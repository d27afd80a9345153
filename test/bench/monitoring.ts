// Measures the broker's cost of being monitored, by Prometheus and by an open web console.

import { type BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { startChromium } from '../support/chromium.ts'
import { runConcurrently } from './at-once.ts'
import { LoadGenerator, median, encodeHttpRequest } from './load.ts'
import { processCpuSeconds, MetricsSnapshot, startBroker } from './servers.ts'

const CREATE_CONCURRENCY = 32
const SCRAPES = 30
/** The broker caches the metrics page for one second, so scrapes must be further apart. */
const SCRAPE_EVERY_MS = 1_100
/** Length of a measurement window. It exceeds the duration of a scrape. */
const WINDOW_S = 0.25
const SETTLE_MS = 10_000
const CONSOLE_S = 20

/**
 * Measures event-loop stalls from outside the broker. One connection requests `/healthz` continuously, and its slowest
 * response indicates the longest stall. Windows with a scrape alternate with windows without one, which serve as the
 * baseline.
 */
export async function benchMetricsScrape(short: boolean): Promise<string[]> {
  const [topics, groups] = short ? [1_000, 100] : [9_990, 1_000]
  return withTopicsAndGroups(topics, groups, async (broker) => {
    const probe = await LoadGenerator.open({
      port: broker.port,
      connections: 1,
      requests: [encodeHttpRequest('GET', '/healthz')],
    })
    const scraper = await LoadGenerator.open({
      port: broker.port,
      connections: 1,
      requests: [encodeHttpRequest('GET', '/metrics')],
    })
    const longestMs = async (): Promise<number> => (await probe.measure(WINDOW_S)).latencies.at(-1)!
    const during: number[] = []
    const without: number[] = []
    const pageMs: number[] = []
    await probe.measure(1)
    for (let i = 0; i < SCRAPES; i++) {
      without.push(await longestMs())
      const [stepMs, page] = await Promise.all([longestMs(), scraper.measure(0)])
      during.push(stepMs)
      pageMs.push(page.latencies.at(-1)!)
      await Bun.sleep(SCRAPE_EVERY_MS - 2_000 * WINDOW_S)
    }
    probe.close()
    scraper.close()
    const series = (await MetricsSnapshot.scrape(broker)).value('naru_metrics_series')
    const told = (all: readonly number[]): string =>
      `median ${median(all).toFixed(1)} ms, max ${Math.max(...all).toFixed(1)} ms, ${all.filter((ms) => ms > 5).length} above 5 ms`
    return [
      `${topics} topics, ${groups} groups: ${series} series in ${median(pageMs).toFixed(0)} ms`,
      `longest event-loop stall in each of ${SCRAPES} scrapes: ${told(during)}; without a scrape: ${told(without)}`,
    ]
  })
}

/** Measures the broker's CPU time while a browser shows the console's overview page and then its topic list. */
export async function benchOpenConsole(short: boolean): Promise<string[]> {
  const [topics, groups] = short ? [10, 2] : [100, 10]
  return withTopicsAndGroups(topics, groups, async (broker) => {
    const share = async (): Promise<string> => {
      await Bun.sleep(SETTLE_MS)
      const before = processCpuSeconds(broker.pid)
      await Bun.sleep(CONSOLE_S * 1_000)
      return `${(((processCpuSeconds(broker.pid) - before) / CONSOLE_S) * 100).toFixed(2)} %`
    }
    const closed = await share()
    const browser = await startChromium()
    try {
      const page = await browser.newPage()
      await page.goto(broker.url)
      const overview = await share()
      await page.goto(`${broker.url}/#/topics`)
      return [
        `${topics} topics, ${groups} groups: ${closed} of a core; with the overview open ${overview}, with the topic list open ` +
          `${await share()}`,
      ]
    } finally {
      await browser.close()
    }
  })
}

/**
 * Runs `measure` on a broker in which each topic has one record and each group has a lagging committed offset in one
 * topic.
 */
async function withTopicsAndGroups(
  topics: number,
  groups: number,
  measure: (broker: BrokerProcess) => Promise<string[]>,
): Promise<string[]> {
  const scratch = createScratchFolder('bench')
  const broker = await startBroker(scratch.folder)
  try {
    await runConcurrently(topics, CREATE_CONCURRENCY, async (i) => {
      await broker.call('PUT', `/v1/topics/t${i}`, { partitions: 1 })
      await broker.call('POST', `/v1/topics/t${i}/records`, { value: i })
    })
    await runConcurrently(groups, CREATE_CONCURRENCY, (i) =>
      broker.call('PUT', `/v1/groups/g${i}/offsets`, { offsets: [{ topic: `t${i}`, partition: 0, nextOffset: 0 }] }),
    )
    await Bun.sleep(SETTLE_MS)
    return await measure(broker)
  } finally {
    await broker.kill()
    scratch.remove()
  }
}
