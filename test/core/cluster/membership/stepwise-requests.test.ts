import { expect, spyOn, test } from 'bun:test'
import { StepwiseRequests } from '../../../../src/core/cluster/membership/stepwise-requests.ts'
import { SimClock } from '../../../sim/clock.ts'

function start() {
  const clock = new SimClock()
  const sleep = (ms: number) => new Promise((resolve) => clock.after(ms, resolve))
  const nowMs = () => clock.monotonic()
  return { clock, sleep, nowMs, requests: new StepwiseRequests({ nowMs, sleep }) }
}

test.each([
  [0, 0],
  [1, 500],
  [3, 1_000],
  [40, 4_000],
])('%d renewals of a pause delay a request by %d ms', (count, delayMs) => {
  const { clock, nowMs, requests } = start()
  if (count > 0) void requests.pause()
  for (let n = 1; n < count; n++) clock.after(250 * n, () => void requests.pause())
  expect(clock.run(requests.run(nowMs))).toBe(delayMs)
})

test('a pause waits for every request in flight, even if one fails, and then forgets them', () => {
  const { clock, sleep, nowMs, requests } = start()
  void requests.run(() => sleep(900))
  const failed = requests.run(() => sleep(100).then(() => Promise.reject(new Error('refused')))).catch(String)
  expect(clock.run(Promise.all([requests.pause().then(nowMs), failed]))).toEqual([900, 'Error: refused'])
  using waits = spyOn(Promise, 'allSettled')
  clock.run(requests.pause())
  expect([...waits.mock.calls[0][0]]).toEqual([])
})
