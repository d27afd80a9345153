// A stop delivers every response that is ready in time, on any listener of the port, and always ends.

import { describe, expect, test } from 'bun:test'
import { PortListeners } from '../../../src/edge/server/listeners.ts'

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

  test('counts as pending during a stop, and gets its response', async () => {
    const { listeners, outcome, respond } = await startRequest(isRenewed)
    const stopped = listeners.stop()
    expect(listeners.pendingCount).toBe(1)
    respond('result')
    await stopped
    expect([await outcome, listeners.pendingCount]).toEqual(['result', 0])
  })

  test('loses its connection if it never ends', async () => {
    const { listeners, outcome } = await startRequest(isRenewed)
    void listeners.stop()
    listeners.close()
    expect(await outcome).toBe('closed')
  })
})
