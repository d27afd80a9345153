// Tests the turns of isolated jobs, and of jobs that failed before their queue became fair.

import { expect, test } from 'bun:test'
import { JOBS_QUEUE, QueueRig } from './queue-rig.ts'

test.each([{}, { fair: true }])('a released isolated job is offered once more before new jobs with %j', (settings) => {
  const rig = new QueueRig()
    .start()
    .create('jobs')
    .put({ ...settings, attemptsMax: 2, backoffMs: [0] })
    .add(20)
  rig.receive(1, { leaseMs: 1_000 })
  rig.pass(2_000)
  const offsets = Array.from({ length: 6 }, () => {
    const [job] = rig.receive(1)
    rig.settle([job], { kind: job.offset === 0 ? 'release' : 'ack' })
    return job.offset
  })
  expect(offsets).toEqual([0, 0, 1, 0, 0, 2])
})

test('a rate per key does not starve an isolated job that a busy worker releases', () => {
  const rig = new QueueRig()
    .start()
    .create('jobs')
    .put({ fair: true, ratePerKeyPerS: 1, attemptsMax: 2, backoffMs: [0] })
    .add(1, () => 'suspect')
  rig.receive(1, { leaseMs: 1_000 })
  let running = rig.add(200, (i) => String(i % 20)).receive(1)
  let releases = 0
  rig.pass(2_000)
  // The worker receives each job before it finishes the previous one, and runs the isolated job only when it is idle.
  for (let turn = 0; turn < 100 && running[0]?.offset !== 0; turn++) {
    const jobs = rig.receive(1)
    const mustRelease = jobs[0].offset === 0 && running.length > 0
    if (mustRelease) rig.settle(jobs, { kind: 'release' })
    releases += Number(mustRelease)
    if (running.length > 0) rig.settle(running)
    running = mustRelease ? [] : jobs
    rig.pass(100)
  }
  expect(releases).toBe(1)
  expect(running).toMatchObject([{ offset: 0, attempt: 2 }])
})

test('redriven jobs take turns by key although they died in a plain queue', () => {
  const rig = new QueueRig()
    .start()
    .create('jobs')
    .put({ deadLetter: null })
    .add(500, (i) => (i < 499 ? 'a' : 'b'))
  rig.settle(rig.receive(500), { kind: 'nack', delayMs: null, isDead: true, reason: null })
  rig.run(rig.put({ fair: true }).broker.queues.settleDead(JOBS_QUEUE, 'redrive', Infinity))
  expect(rig.receive(2).map(({ value }) => value)).toEqual(['a', 'b'])
})

test('the jobs that a queue read ahead while it was fair go before newer ones', () => {
  const rig = new QueueRig().start().create('jobs').put({ fair: true }).add(4)
  rig.receive(1)
  rig.put({ fair: false }).add(2)
  expect(Array.from({ length: 5 }, () => rig.receive(1)[0].offset)).toEqual([1, 2, 3, 4, 5])
})
