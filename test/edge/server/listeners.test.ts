// A stop delivers every response that is ready in time, on any listener of the port, and always ends.

import { describe, expect, spyOn, test } from 'bun:test'
import { PortListeners } from '../../../src/edge/server/listeners.ts'

/** Longer than any test may take, so that a stop that waits this long fails. */
const HOUR_MS = 3_600_000

async function startRequest(isRenewed: boolean) {
  const [arrival, response] = [Promise.withResolvers<void>(), Promise.withResolvers<Response>()]
  const listeners = new PortListeners({
    settings: { hostname: '127.0.0.1', port: 0, reusePort: true, idleTimeout: 0 },
    tls: null,
    preferNewest() {},
    fetch() {
      arrival.resolve()
      return response.promise
    },
  })
  const outcome = fetch(listeners.url, { keepalive: false })
    .then((received) => received.text())
    .catch(() => 'closed')
  await arrival.promise
  if (isRenewed) listeners.renew()
  const respond = (text: string): void => response.resolve(new Response(text))
  return { listeners, outcome, respond }
}

describe.each(['newest', 'replaced'])('a request to the %s listener', (age) => {
  const isRenewed = age === 'replaced'

  test('finishes before the broker closes', async () => {
    const { listeners, outcome, respond } = await startRequest(isRenewed)
    setTimeout(() => respond('result'), 20)
    await listeners.stop(HOUR_MS, async () => respond('error'))
    expect(await outcome).toBe('result')
  })

  test('gets its error if it outlasts the drain', async () => {
    const { listeners, outcome, respond } = await startRequest(isRenewed)
    await listeners.stop(0, async () => void setTimeout(() => respond('error'), 20))
    expect(await outcome).toBe('error')
  })

  test('loses its connection if it never ends, however long the broker has run', async () => {
    const now = performance.now.bind(performance)
    using _ = spyOn(performance, 'now').mockImplementation(() => now() + HOUR_MS)
    const { listeners, outcome } = await startRequest(isRenewed)
    await listeners.stop(0, async () => {})
    expect(await outcome).toBe('closed')
  })
})
