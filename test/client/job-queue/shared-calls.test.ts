// A call that shares a request gets an answer that is at least as recent as the call.

import { expect, test } from 'bun:test'
import { SharedCall } from '../../../src/client/job-queue/shared-calls.ts'

function createCall(key?: () => string) {
  const requests: PromiseWithResolvers<string>[] = []
  let onSend = Promise.withResolvers<void>()
  const call = new SharedCall(key, () => {
    requests.push(Promise.withResolvers())
    onSend.resolve()
    return requests.at(-1)!.promise
  })
  return { call, requests, nextSend: () => (onSend = Promise.withResolvers()).promise }
}

test.each(['resolve', 'reject'] as const)('calls during a request share the next one after a %s', async (end) => {
  const { call, requests, nextSend } = createCall()
  const calls = Promise.allSettled([call.run(), call.run(), call.run()])
  expect(requests).toHaveLength(1)
  requests[0][end]('old')
  await nextSend()
  const late = call.run()
  requests[1].resolve('new')
  await nextSend()
  requests[2].resolve('newest')
  expect((await calls).map((one) => ('value' in one ? one.value : one.reason))).toEqual(['old', 'new', 'new'])
  expect(await late).toBe('newest')
  expect(requests).toHaveLength(3)
})

test('calls in a request-scoped host share nothing', () => {
  const { call, requests } = createCall()
  Reflect.set(globalThis, 'EdgeRuntime', 'test')
  for (let i = 0; i < 3; i++) void call.run()
  Reflect.deleteProperty(globalThis, 'EdgeRuntime')
  expect(requests).toHaveLength(3)
})

test('calls share nothing if each can have its own key', () => {
  const { call, requests } = createCall(() => 'key')
  for (let i = 0; i < 3; i++) void call.run()
  expect(requests).toHaveLength(3)
})

test('a call does not wait for a request that hangs', async () => {
  const { call, requests, nextSend } = createCall()
  void call.run()
  const second = call.run()
  await nextSend()
  requests[1].resolve('answer')
  expect(await second).toBe('answer')
})
