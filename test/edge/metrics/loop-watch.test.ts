// Tests that an event-loop stall is attributed to the kind of step that caused it, even if the step continues in a
// later tick.

import { test } from 'bun:test'
import { EventLoopMonitor, MetricsRegistry } from '../../../src/edge/metrics/index.ts'
import { systemClock } from '../../../src/edge/host/index.ts'
import { pollUntilTrue } from '../../support/broker-process.ts'

/** How long the test blocks the event loop. It exceeds the interval of the timer that detects stalls. */
const BLOCK_DURATION_MS = 200

function blockEventLoop(): void {
  for (const endMs = performance.now() + BLOCK_DURATION_MS; performance.now() < endMs;);
}

test('attributes an event-loop stall to the step that blocked, not to adjacent short steps', async () => {
  const registry = new MetricsRegistry()
  const loop = new EventLoopMonitor(registry)
  const clock = loop.instrumentClock(systemClock)
  const end = loop.start()
  try {
    loop.beginTask('fetch')
    const later = new Promise<void>((resolve) => {
      clock.yieldToEventLoop(() => {
        blockEventLoop()
        resolve()
      })
    })
    loop.beginTask('produce')
    await later
    loop.beginTask('produce')
    await pollUntilTrue(Date.now() + 5_000, async () => {
      // The metrics page is cached for one second.
      const { text } = await registry.scrape(undefined)
      return /naru_loop_step_seconds_count\{kind="fetch"\} [1-9]/.test(text)
    })
  } finally {
    end()
  }
})
