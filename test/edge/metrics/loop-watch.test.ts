// Tests that an event-loop stall is attributed to the kind of step that caused it, even if the step continues in a
// later tick.

import { test } from 'bun:test'
import { LoopWatch, MetricsRegistry } from '../../../src/edge/metrics/index.ts'
import { hostClock } from '../../../src/edge/host/index.ts'
import { until } from '../../support/broker-process.ts'

/** How long the test blocks the event loop. It exceeds the interval of the timer that detects stalls. */
const HELD_MS = 200

function hold(): void {
  for (const endMs = performance.now() + HELD_MS; performance.now() < endMs;);
}

test('attributes an event-loop stall to the step that blocked, not to adjacent short steps', async () => {
  const registry = new MetricsRegistry()
  const loop = new LoopWatch(registry)
  const clock = loop.marked(hostClock)
  const end = loop.start()
  try {
    loop.begin('fetch')
    const later = new Promise<void>((resolve) => {
      clock.nextTurn(() => {
        hold()
        resolve()
      })
    })
    loop.begin('produce')
    await later
    loop.begin('produce')
    await until(Date.now() + 5_000, async () => {
      // The metrics page is cached for one second.
      const { text } = await registry.page(undefined)
      return /naru_loop_step_seconds_count\{kind="fetch"\} [1-9]/.test(text)
    })
  } finally {
    end()
  }
})
