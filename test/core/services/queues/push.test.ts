// Tests the pusher of a queue on virtual time, with a scripted sender in place of the network.

import { describe, expect, test } from 'bun:test'
import type { PushRequest } from '../../../../src/core/foundation/ports/index.ts'
import { PushRig, response, UNREACHABLE, URL } from './push-rig.ts'
import { JOBS_QUEUE } from './queue-rig.ts'

const HOUR_MS = 3_600_000

const finalState = (next: number, dead = 0): string[] => [
  `next ${next} backlog 0 ready 0 leased 0 waiting 0 dead ${dead}`,
]

test('pushes every record once, with at most `concurrency` requests in flight', () => {
  const push = new PushRig()
  push.put({ concurrency: 3 })
  push.produce(50, 1_000)
  expect(push.sent.map(({ offset }) => offset)).toEqual(Array.from({ length: 50 }, (_, i) => i))
  expect(new Set(push.sent.map(({ messageId }) => messageId)).size).toBe(50)
  expect(push.inFlightPeak).toBe(3)
  expect(push.rig.states()).toEqual(finalState(50))
})

test('the default retry delays of a push queue add up to about one day', () => {
  const { attemptsMax, backoffMs } = new PushRig().put()
  expect(backoffMs).toHaveLength(attemptsMax - 1)
  expect(backoffMs.reduce((sum, ms) => sum + ms) / HOUR_MS).toBeWithin(23, 25)
})

test('push retries have jitter and keep the message id, and the last failure marks the record dead with the HTTP status as the reason', () => {
  const push = new PushRig()
  push.respond = () => response(500)
  const { backoffMs } = push.put({}, { backoffMs: [5_000] })
  push.produce(1, 60_000)
  expect(push.sent.map(({ attempt }) => attempt)).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9])
  expect(new Set(push.sent.map(({ messageId }) => messageId)).size).toBe(1)
  const ratios = push.gapsMs().map((gapMs) => gapMs / backoffMs[0])
  expect(ratios.filter((ratio) => ratio < 1 || ratio > 1.21)).toEqual([])
  expect(Math.max(...ratios) - Math.min(...ratios)).toBeGreaterThan(0.05)
  const { rig } = push
  const dead = rig.run(rig.broker.queues.jobs.peek({ ...JOBS_QUEUE, state: 'dead', recordsMax: 1, bytesMax: 100 }))
  expect('parts' in dead && dead.parts[0].held.get(0)?.reason).toBe('HTTP 500')
  expect(rig.values('jobs.q.dead')).toEqual(['v0'])
})

test('enabling push keeps retry settings that differ from the defaults', () => {
  const push = new PushRig()
  push.rig.put({ attemptsMax: 2 })
  expect(push.put()).toMatchObject({ attemptsMax: 2, backoffMs: [1_000, 5_000, 30_000, 120_000] })
})

test.each([301, 400, 404])(
  'a push response with status %d counts as a failed attempt but does not mark the endpoint as down',
  (status) => {
    const push = new PushRig()
    push.respond = () => response(status)
    push.put({}, { attemptsMax: 2, backoffMs: [10] })
    push.produce(30, 2_000)
    expect([push.sent.length, push.isDown]).toEqual([60, false])
    expect(push.rig.states()).toEqual(finalState(30, 30))
  },
)

describe('Retry-After', () => {
  test('Retry-After delays only the rejected record unless the status is 429, 502, 503 or 504', () => {
    const push = new PushRig()
    push.respond = ({ offset, attempt }) => (offset === 0 && attempt === 1 ? response(409, 20_000) : response(200))
    push.put({ concurrency: 1 }, { backoffMs: [10] })
    push.produce(2, 30_000)
    expect(push.sent.map(({ offset }) => offset)).toEqual([0, 1, 0])
    expect(push.gapsMs().map((gapMs) => Math.round(gapMs / 1_000))).toEqual([0, 20])
  })

  test('Retry-After pauses the entire queue if the status is 429', () => {
    const push = new PushRig()
    push.respond = () => (push.sent.length === 1 ? response(429, 20_000) : response(200))
    push.put({ concurrency: 1 }, { backoffMs: [10] })
    push.produce(3, 30_000)
    expect(push.gapsMs().map((gapMs) => Math.round(gapMs / 1_000))).toEqual([20, 0, 0])
    expect(push.rig.states()).toEqual(finalState(3))
  })
})

test('a resume ends a long Retry-After for the queue and for the record that received it', () => {
  const push = new PushRig()
  push.respond = () => (push.sent.length === 1 ? response(429, 24 * HOUR_MS) : response(200))
  push.put({ concurrency: 1 })
  push.produce(3, 120_000)
  const { rig } = push
  expect([push.sent.length, push.status.obstacle]).toEqual([1, expect.stringContaining('Retry-After')])
  rig.run(rig.broker.queues.setPaused(JOBS_QUEUE, false))
  rig.pass(1_000)
  expect([rig.states(), push.status.obstacle, push.status.retryAfterUntil]).toEqual([finalState(3), null, null])
})

test('with pauseOnGone, status 410 pauses the queue with a reason that survives a restart, and costs no attempt', () => {
  const push = new PushRig()
  push.respond = () => response(410)
  push.put({ concurrency: 2, pauseOnGone: true }, { attemptsMax: 1 })
  push.produce(50, 60_000)
  const { rig } = push
  rig.restart().pass(60_000)
  expect(push.sent.length).toBeLessThanOrEqual(4)
  expect(push.put()).toMatchObject({ paused: true, push: { pauseReason: expect.stringContaining('410') } })
  expect(push.status.obstacle).toContain('410')
  push.respond = () => response(200)
  rig.run(rig.broker.queues.setPaused(JOBS_QUEUE, false))
  rig.pass(1_000)
  expect([rig.states(), push.status.obstacle]).toEqual([finalState(50), null])
})

describe('records that always fail', () => {
  test.each([
    [20, 500, 1_000],
    [1_000, 500, 3_000],
    [1_000, 502, 3_000],
    [1_000, 503, 30_000],
  ])('behind %d records with status %d, other records are pushed within %d ms', (count, status, withinMs) => {
    const push = new PushRig()
    push.respond = ({ offset }) => response(offset < count ? status : 204)
    push.put()
    push.produce(count + 20, withinMs)
    expect(push.sent.filter(({ offset }) => offset >= count)).toHaveLength(20)
  })

  test('slow retries without a delay or a limit do not starve the other records', () => {
    const push = new PushRig()
    push.delayMs = ({ offset }) => (offset < 2 ? 15_000 : 5)
    push.respond = ({ offset }) => response(offset < 2 ? 500 : 204)
    push.put({ concurrency: 1 }, { attemptsMax: 0, backoffMs: [0] })
    push.produce(4, 31_000)
    expect(push.sent.slice(0, 4).map(({ offset }) => offset)).toEqual([0, 1, 2, 3])
  })

  test('they become dead even if no other record shows that the endpoint is up', () => {
    const push = new PushRig()
    push.respond = () => response(500)
    push.put({}, { attemptsMax: 2, backoffMs: [100] })
    push.produce(10, 20 * 60_000)
    expect(push.rig.states()).toEqual(finalState(10, 10))
  })

  test('an endpoint that fails every record receives each once, and then at most 256 per minute', () => {
    const push = new PushRig()
    push.respond = () => response(500)
    push.put()
    push.produce(600, 130_000)
    const sentCount = push.sent.length
    push.rig.pass(120_000)
    expect(new Set(push.sent.map(({ offset }) => offset)).size).toBe(600)
    expect(push.sent.length - sentCount).toBeWithin(1, 2 * 256 + 1)
  })
})

describe('an endpoint that is down', () => {
  test.each([
    ['refuses connections', UNREACHABLE],
    ['returns 503', response(503)],
    ['is denied by the address policy', { kind: 'denied', reason: 'not listed' } as const],
  ])('and %s is probed with backoff, and no record becomes dead', (_, result) => {
    const push = new PushRig()
    push.respond = () => result
    push.put({}, { attemptsMax: 3, backoffMs: [100] })
    push.produce(100, 200_000)
    expect(push.isDown).toBe(true)
    expect(push.rig.complaints).toEqual(['push-endpoint-down'])
    const gapsS = push.gapsMs().map((gapMs) => Math.round(gapMs / 1_000))
    expect(gapsS.filter((gapS) => gapS > 0).slice(0, 8)).toEqual([1, 2, 4, 8, 16, 32, 60, 60])
    expect(push.sent.length).toBeLessThan(25)
    push.respond = () => response(200)
    push.rig.pass(61_000)
    expect([push.isDown, push.rig.states()]).toEqual([false, finalState(100)])
  })

  test('if every push times out, the queue probes the endpoint with different records, so that no record runs out of attempts', () => {
    const push = new PushRig()
    push.respond = () => ({ kind: 'no-response', reason: 'timeout' })
    push.put({}, { attemptsMax: 3, backoffMs: [100] })
    push.produce(100, 5 * 60_000)
    expect(push.rig.states()[0]).toEndWith('dead 0')
  })

  test('if an endpoint is marked down only because some records always fail, the other records are still pushed', () => {
    const push = new PushRig()
    push.respond = ({ offset }) => response(offset < 8 ? 502 : 200)
    push.put({}, { backoffMs: [100] })
    push.produce(8, 500)
    expect(push.isDown).toBe(true)
    push.produce(40, 10_000)
    expect(new Set(push.sent.map(({ offset }) => offset)).size).toBe(48)
  })

  test('an endpoint is no longer marked down after the push URL changes', () => {
    const push = new PushRig()
    push.respond = ({ url }) => (url === URL ? UNREACHABLE : response(200))
    push.put({}, { backoffMs: [100] })
    push.produce(20, 70_000)
    push.put({ url: `${URL}2` })
    push.rig.pass(200)
    expect(push.rig.states()).toEqual(finalState(20))
  })
})

test('a key-ordered queue sends the next record of a key only after the previous one is accepted', () => {
  const push = new PushRig()
  push.respond = ({ value, attempt }) => response(value === 'a1' && attempt < 3 ? 500 : 200)
  push.put({}, { order: 'key', backoffMs: [100] })
  push.rig.produce(
    'jobs',
    ['a1', 'a2', 'b1', 'b2'].map((value) => ({ key: value[0], value })),
  )
  push.rig.pass(1_000)
  expect(push.sent.map(({ value }) => value)).toEqual(['a1', 'b1', 'b2', 'a1', 'a1', 'a2'])
})

test.each([
  ['hangs', (push: PushRig): void => void (push.delayMs = 15_000)],
  ['is paused', ({ rig }: PushRig): void => void rig.run(rig.broker.queues.setPaused(JOBS_QUEUE, true))],
])('records that were leased ahead keep their attempts if the queue then %s', (_, interrupt) => {
  const push = new PushRig()
  push.put({ concurrency: 2 })
  push.produce(300, 100)
  expect(Number(/leased (\d+)/.exec(push.rig.states()[0])![1])).toBeGreaterThan(30)
  interrupt(push)
  const sentCount = push.sent.length
  push.rig.pass(60_000)
  expect(push.sent.length - sentCount).toBeLessThanOrEqual(10)
  push.delayMs = 5
  push.rig.run(push.rig.broker.queues.setPaused(JOBS_QUEUE, false))
  push.rig.pass(20_000)
  expect(push.sent.map(({ attempt }) => attempt)).toEqual(Array.from({ length: 300 }, () => 1))
})

test('a push request is not repeated if it takes longer than the lease duration of the queue', () => {
  const push = new PushRig()
  push.delayMs = 50_000
  push.put({ timeoutMs: 60_000 }, { leaseMs: 1_000 })
  push.produce(1, 120_000)
  expect([push.sent.length, push.rig.states()]).toEqual([1, finalState(1)])
})

test('pause, inFlightMax and ratePerS also apply to a push queue', () => {
  const push = new PushRig()
  push.put({}, { paused: true, inFlightMax: 2 })
  push.produce(20, 5_000)
  expect(push.sent).toEqual([])
  push.put({}, { paused: false })
  push.rig.pass(1_000)
  expect([push.sent.length, push.inFlightPeak]).toEqual([20, 2])
  push.put({}, { ratePerS: 5 })
  push.produce(100, 4_000)
  expect(push.sent.length - 20).toBeWithin(15, 27)
})

describe('push credentials', () => {
  const headers = [{ name: 'authorization', value: 'Bearer token' }]
  const sendOne = (push: PushRig): Pick<PushRequest, 'secrets' | 'headers'> => {
    push.produce(1, 100)
    const { secrets, headers: sentHeaders } = push.sent.at(-1)!
    return { secrets, headers: sentHeaders }
  }

  test('push credentials survive a queue update and a restart, and are not returned with the queue settings', () => {
    const push = new PushRig()
    expect(push.put({ headers }).isPushNew).toBe(true)
    const updated = push.put({ url: `${URL}/other`, secretIfNew: 'whsec_second' })
    expect(updated).toMatchObject({ isPushNew: false, push: { headerNames: ['authorization'] } })
    expect(JSON.stringify(updated)).not.toMatch(/whsec|Bearer/)
    push.rig.crash()
    expect(sendOne(push)).toEqual({ secrets: ['whsec_first'], headers })
  })

  test('a fetch of __queues omits push credentials and returns all other records', () => {
    const push = new PushRig()
    const { rig } = push
    rig.produce('jobs', ['old'])
    const request = { ...JOBS_QUEUE, settings: {}, deadLetterIfNew: null, from: { kind: 'latest' } } as const
    rig.run(rig.broker.queues.put({ ...request, push: { url: URL, headers, secretIfNew: 'whsec_first' } }))
    rig.run(rig.broker.queues.rotatePushSecret(JOBS_QUEUE, 'whsec_second', 10_000))
    push.put(null)
    const fetched = rig.records('__queues').flat()
    expect(fetched.map(({ offset, key }) => [offset, key?.split('/')[0]])).toEqual([
      [1, 'place'],
      [2, 'totals'],
      [3, 'endings'],
      [5, 'queue'],
    ])
    expect(JSON.stringify(fetched)).not.toMatch(/whsec|Bearer/)
  })

  test('custom push headers are discarded if the origin of the push URL changes', () => {
    const push = new PushRig()
    push.put({ headers })
    push.put({ url: 'https://endpoint.example.org/hook' })
    expect(sendOne(push)).toEqual({ secrets: ['whsec_first'], headers: [] })
  })

  test('push credentials are deleted when push is disabled', () => {
    const push = new PushRig()
    push.put({ headers })
    push.put(null)
    push.produce(1, 1_000)
    expect(push.sent).toEqual([])
    const { rig } = push
    expect(rig.run(rig.broker.queues.rotatePushSecret(JOBS_QUEUE, 'whsec_x', 0)).kind).toBe('not-pushing')
    expect(push.put({ secretIfNew: 'whsec_second' }).isPushNew).toBe(true)
    expect(sendOne(push)).toEqual({ secrets: ['whsec_second'], headers: [] })
  })

  test('a second rotation keeps the grace period of the first, and a rotation without one retires every old secret', () => {
    const push = new PushRig()
    push.put()
    const { rig } = push
    const rotate = (secret: string, graceMs: number): unknown =>
      rig.run(rig.broker.queues.rotatePushSecret(JOBS_QUEUE, secret, graceMs))
    rotate('whsec_second', 60_000)
    rotate('whsec_third', 10_000)
    push.put({ concurrency: 2 })
    rig.restart()
    expect(sendOne(push).secrets).toEqual(['whsec_third', 'whsec_second', 'whsec_first'])
    rig.pass(10_000)
    expect(sendOne(push).secrets).toEqual(['whsec_third', 'whsec_first'])
    rotate('whsec_fourth', 0)
    expect(sendOne(push).secrets).toEqual(['whsec_fourth'])
  })

  test('after a secret rotation, pushes are also signed with the previous secret until the grace period ends', () => {
    const push = new PushRig()
    push.put()
    const { rig } = push
    rig.run(rig.broker.queues.rotatePushSecret(JOBS_QUEUE, 'whsec_second', 10_000))
    rig.restart()
    expect(sendOne(push).secrets).toEqual(['whsec_second', 'whsec_first'])
    rig.pass(10_000)
    expect(sendOne(push).secrets).toEqual(['whsec_second'])
  })
})

test('if the broker crashes during a push request, the record is pushed again with the same message id', () => {
  const push = new PushRig()
  push.delayMs = 1_000
  push.put()
  push.produce(1, 500)
  push.rig.crash().pass(60_000)
  expect(push.sent.map(({ attempt }) => attempt)).toEqual([1, 2])
  expect(push.sent[1].messageId).toBe(push.sent[0].messageId)
})

test('a graceful shutdown waits for push requests in flight, so that none is repeated after the restart', () => {
  const push = new PushRig()
  push.delayMs = 1_000
  push.put({ concurrency: 2 })
  push.produce(4, 500)
  const { rig } = push
  rig.broker.queues.push.beginDrain()
  while (rig.broker.queues.push.finishingCount > 0) rig.pass(5)
  expect(push.sent).toHaveLength(2)
  rig.restart().pass(60_000)
  expect(push.sent.map(({ offset }) => offset)).toEqual([0, 1, 2, 3])
})

test('deleting a push queue stops its push requests', () => {
  const push = new PushRig()
  push.put()
  const { rig } = push
  rig.run(rig.broker.queues.delete(JOBS_QUEUE))
  push.produce(1, 1_000)
  expect([push.sent, [...rig.broker.queues.push.localStatuses()]]).toEqual([[], []])
})
