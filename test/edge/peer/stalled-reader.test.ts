// Tests forwarded responses that the client stops reading.

import { afterEach, expect, jest, test } from 'bun:test'
import type { Peer } from '../../../src/core/foundation/ports/index.ts'
import type { AuthenticatedCaller } from '../../../src/edge/auth/index.ts'
import { systemClock } from '../../../src/edge/host/index.ts'
import { FORWARDED_HEADER, ResponseBufferPool, ResponseMemoryBudget } from '../../../src/edge/http/index.ts'
import { ForwardedRequestServer } from '../../../src/edge/peer/requests/request-server.ts'
import { SimClock } from '../../sim/clock.ts'

const BODY = new Uint8Array(4 << 20)
const nextTick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

afterEach(() => void jest.useRealTimers())

test('an unread response counts against the budget, does not delay a shutdown, and is finally aborted', async () => {
  jest.useFakeTimers()
  const budget = new ResponseMemoryBudget({
    bytesMax: 64 << 20,
    slowMs: 30_000,
    clock: systemClock,
    buffers: new ResponseBufferPool(),
    eventStreams: () => 0,
  })
  const caller = { fetchAllowance: null } as AuthenticatedCaller
  const sent: string[] = []
  const server = new ForwardedRequestServer({
    isUp: () => true,
    send: async (_, { kind }) => void sent.push(kind),
    sendHeader: (_, { kind }) => void sent.push(kind),
  })
  server.handler = (request) =>
    budget.reserve({ request, headers: {}, connection: null, caller }, 't').send(BODY, 'text/plain', {})
  server.onMessage(
    { nodeId: 1 } as Peer,
    { kind: 'ask', id: 1, method: 'GET', target: '/', headers: [], more: false },
    new Uint8Array(0),
  )
  await nextTick()
  expect([budget.usedBytes, server.activeCount]).toEqual([BODY.length, 1])
  jest.advanceTimersByTime(2_000)
  expect([budget.usedBytes, server.activeCount]).toEqual([BODY.length, 0])
  jest.advanceTimersByTime(120_000)
  await nextTick()
  expect([budget.usedBytes, sent]).toEqual([0, ['answer', 'broke']])
})

test.each([
  [{}, 35_000],
  [{ [FORWARDED_HEADER]: 'signature' }, 2_000],
])('a read with the headers %j waits for memory for %d ms', (headers, waitMs) => {
  const clock = new SimClock()
  const budget = new ResponseMemoryBudget({ bytesMax: 64 << 20, slowMs: 30_000, clock })
  const request = new Request('http://localhost/', { headers })
  const isOver = budget.reserve({ request, connection: null, caller: {}, permit: { denial: null } }, 't').waitLimit()
  clock.pass(waitMs - 1)
  expect(isOver()).toBe(false)
  clock.pass(2)
  expect(isOver()).toBe(true)
})
