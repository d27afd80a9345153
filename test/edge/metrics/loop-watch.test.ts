// Which kind of step held the loop is told: also where it went on in a later turn.

import { test } from 'bun:test'
import { LoopWatch, MetricsRegistry } from '../../../src/edge/metrics/index.ts'
import { hostClock } from '../../../src/edge/host/index.ts'
import { until } from '../../support/broker-process.ts'

/** Longer than the timer that sees it needs to become due. */
const HELD_MS = 200

function hold(): void {
  for (const endMs = performance.now() + HELD_MS; performance.now() < endMs;);
}

test('the longest step is told by its kind, beside short ones of others', async () => {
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
      // Pages are kept for a second.
      const { text } = await registry.page(undefined)
      return /naru_loop_step_seconds_count\{kind="fetch"\} [1-9]/.test(text)
    })
  } finally {
    end()
  }
})
