// Checks the choice of a job by its id in every short sequence of steps, against a model that knows their true order.

import { expect, test } from 'bun:test'
import type { DelayedProduceSession } from '../../../../../src/core/services/schedules/index.ts'
import { RecordFieldSpans, setRecordHeaders } from '../../../../../src/core/storage/record/index.ts'
import { withLimits } from '../../../../sim/small-limits.ts'
import { buildProduceRequest } from '../../../../support/broker-rig.ts'
import { byTier, repetitions } from '../../../../support/repetitions.ts'
import { JOBS_QUEUE, QueueRig } from '../queue-rig.ts'

const DELAYS_MS = { send: 0, short: 300, long: 4_000 }
const STEPS = ['send', 'short', 'long', 'run', 'cancel', 'pass'] as const
type Step = (typeof STEPS)[number] | 'crash'

interface Job {
  readonly value: string
  readonly deliverAt: number
  hasRun?: true
  /** The number of jobs that had been sent when this one was cancelled. */
  cancelledAfter?: number
}

let idCount = 0

class Sequence {
  readonly jobs: Job[] = []
  #cancelledAt = 0

  constructor(
    readonly rig = new QueueRig().start().create('jobs').put({}),
    readonly id = `id${idCount++}`,
  ) {}

  send(delayMs: number, topic = 'jobs'): this {
    const { rig } = this
    const value = `${this.id}-${this.jobs.length}`
    const record = Object.assign(new RecordFieldSpans(), { value: Buffer.from(value), valueEnd: value.length })
    setRecordHeaders(record, [['job-id', this.id]])
    rig.pass(2)
    const deliverAt = Math.floor(rig.broker.nowMs()) + delayMs
    const session = delayMs === 0 ? rig.open(topic) : rig.run(rig.broker.schedules.open(buildProduceRequest(topic)))
    if (delayMs === 0) (session as ReturnType<QueueRig['open']>).add(record)
    else (session as DelayedProduceSession).add(record, null, deliverAt)
    rig.run((session as DelayedProduceSession).finish())
    this.jobs.push({ value, deliverAt })
    return this
  }

  cancel() {
    const result = this.rig.run(this.rig.broker.queues.cancel({ ...JOBS_QUEUE, job: { id: this.id } }))
    if ('kind' in result) throw new Error(result.kind)
    return result
  }

  run(count: number): void {
    const received = this.rig.receive(count)
    if (received.length > 0) this.rig.settle(received)
    for (const { value } of received) this.jobs.find((job) => job.value === value)!.hasRun = true
  }

  /** Returns the ways in which the broker has broken the rule. */
  check(steps: readonly Step[]): string[] {
    const faults: string[] = []
    for (const step of steps) {
      if (step === 'run') this.run(1)
      else if (step === 'pass') this.rig.pass(600)
      else if (step === 'crash') this.rig.crash()
      else if (step === 'cancel') faults.push(...this.#checkCancellation())
      else this.send(DELAYS_MS[step])
    }
    this.rig.pass(Math.max(0, ...this.jobs.map(({ deliverAt }) => deliverAt + 300 - this.rig.broker.nowMs())))
    this.run(9)
    if (this.jobs.some(({ hasRun = false, cancelledAfter }) => hasRun === (cancelledAfter !== undefined)))
      faults.push('the answers do not match the jobs that ran')
    return faults.map((fault) => `${steps.join(', ')}: ${fault}`)
  }

  *#checkCancellation(): Iterable<string> {
    const { jobs, rig } = this
    const answers = [this.cancel(), this.cancel()]
    const log = rig.values('jobs')
    const [chosen, repeated] = answers.map(({ job, delayed }) =>
      jobs.find((one) => (job ? one.value === log[job.offset] : one.deliverAt === delayed?.deliverAt))!,
    )
    const isOpen = (job?: Job): boolean => job !== undefined && !job.hasRun && job.cancelledAfter === undefined
    const inTopic = jobs.find(({ value }) => value === log.at(-1))
    const delayed = jobs.findLast(({ value }) => !log.includes(value))
    const latest = jobs.find(({ cancelledAfter }) => cancelledAfter === jobs.length)
    if (repeated !== chosen) yield 'a repeated request selects another job'
    if (answers.some(({ isCancelled }) => isCancelled === (chosen.hasRun ?? false))) yield 'the answer is untrue'
    if ((chosen.cancelledAfter ?? Infinity) < jobs.length) yield 'a cancelled job outranks a later one'
    if (isOpen(inTopic) && chosen !== inTopic) yield 'the newest job in the topic was left'
    if ((inTopic?.hasRun ?? !inTopic) && isOpen(delayed) && chosen !== delayed) yield 'the delayed job was left'
    // A spared job can be selected again once it has become due.
    const isNewlyDue = chosen.deliverAt > this.#cancelledAt && log.includes(chosen.value)
    this.#cancelledAt = rig.broker.nowMs()
    if (latest !== undefined && latest === inTopic && isOpen(chosen) && !isNewlyDue) yield 'a spared job was cancelled'
    if (answers[0].isCancelled) chosen.cancelledAfter ??= jobs.length
  }
}

function* extend(steps: readonly Step[], lengthMax: number): Iterable<Step[]> {
  yield [...steps, 'cancel']
  if (steps.length + 1 < lengthMax) for (const step of STEPS) yield* extend([...steps, step], lengthMax)
}

// Steps before the first job do nothing, and the final run covers those after the last cancellation.
for (const first of ['send', 'short', 'long'] as const)
  test.each([...STEPS])(`every sequence that starts with ${first} and %s cancels the job that is meant`, (second) => {
    const { rig } = new Sequence()
    const sequences = [...extend([first, second], byTier(repetitions([5, 6]).at(-1)!, 4))]
    expect(sequences.flatMap((steps) => new Sequence(rig).check(steps))).toEqual([])
  })

test.each(['send', 'short', 'long'] as const)('a crash after a cancellation changes no later choice: %s', (first) => {
  const sequences = Array.from(extend([first], byTier(3, 2)), (steps) => [
    ...extend([...steps, 'crash'], steps.length + 3),
  ]).flat()
  expect(sequences.flatMap((steps) => new Sequence().check(steps))).toEqual([])
})

test('the order of a cancellation survives a restart, and is deleted with its queue', () => {
  const sequence = new Sequence().send(0)
  const { rig } = sequence
  sequence.cancel()
  rig.restart()
  expect(sequence.send(60_000).cancel()).toHaveProperty('delayed')
  const name = { topicId: rig.broker.image.topicNamed('jobs')!.id, queue: JOBS_QUEUE.queue }
  rig.run(rig.broker.queues.delete(JOBS_QUEUE))
  expect(rig.restart().put({}).broker.queues.localQueue(name)!.cancellations.size).toBe(0)
})

test('a job that was cancelled by its position spares an earlier delayed job, but no later one', () => {
  const sequence = new Sequence().send(60_000).send(0)
  sequence.rig.run(sequence.rig.broker.queues.cancel({ ...JOBS_QUEUE, job: { partition: 0, offset: 0 } }))
  expect([sequence.cancel().job?.offset, sequence.send(60_000).cancel().job]).toEqual([0, null])
})

test('a cancellation from before level 11, which has no order, reports the delayed job that it leaves', () => {
  const sequence = new Sequence(new QueueRig().startOnOldFolder('level 10: a cancelled job'), 'target')
  expect(sequence.send(60_000).cancel().leavesDelayed).toBe(true)
})

test('a cancellation whose order is forgotten reports the delayed job that it leaves', () => {
  withLimits({ QUEUE_ORDERED_CANCELLATIONS_MAX: 2 }, () => {
    const { rig } = new Sequence()
    const sequences = [rig, rig, rig].map((one) => new Sequence(one).send(0))
    for (const one of sequences) one.cancel()
    expect(sequences.map((one) => one.send(60_000).cancel().leavesDelayed ?? false)).toEqual([true, false, false])
  })
})

test('a cancelled job does not outrank a later one whose coordinator is slow', () => {
  const sequence = new Sequence().send(0)
  sequence.cancel()
  const { broker, clock } = sequence.send(60_000).rig
  const serve = broker.schedules.serveJobs.bind(broker.schedules)
  broker.schedules.serveJobs = (command) => new Promise((resolve) => clock.after(1_000, () => resolve(serve(command))))
  expect(sequence.cancel()).toHaveProperty('delayed')
})

test('an id does not select the delayed job of another topic', () => {
  const sequence = new Sequence()
  new Sequence(sequence.rig).send(60_000)
  // Some of these topics share the coordinator of the queue's topic.
  for (let i = 0; i < 40; i++) {
    sequence.rig.create(`other${i}`)
    sequence.send(60_000, `other${i}`)
  }
  expect(sequence.cancel()).toEqual({ job: null, isCancelled: false })
})

const cleaningRig = (settings = {}) =>
  new QueueRig().start().create('jobs', 1, { keep: 'unfinished', segmentMs: 1_000 }).put(settings)

/** Lets cleanup delete the cancelled job, and restarts the broker. */
function cleanUp({ rig, jobs }: Sequence, index: number): void {
  rig.pass(600_000)
  rig.restart().pass(1_000)
  expect(rig.values('jobs')).not.toContain(jobs[index].value)
}

test('a repeated cancellation spares a delayed job after cleanup has deleted the cancelled record', () => {
  const sequence = new Sequence(cleaningRig()).send(86_400_000)
  const other = new Sequence(sequence.rig).send(86_400_000)
  const first = sequence.send(0).cancel()
  expect(first).toMatchObject({ job: { offset: 0 }, isCancelled: true, leavesDelayed: true })
  cleanUp(sequence, 1)
  expect(sequence.cancel()).toEqual({ ...first, job: { ...first.job, state: 'finished' } })
  expect(other.cancel()).toHaveProperty('delayed')
  expect(sequence.send(3_600_000).cancel()).toMatchObject({ delayed: { deliverAt: sequence.jobs[2].deliverAt } })
  expect(sequence.send(0).cancel()).toMatchObject({ job: { offset: 1, state: 'waiting' }, isCancelled: true })
})

test('a repeated cancellation spares an older job in the topic after cleanup has deleted the cancelled record', () => {
  const sequence = new Sequence(cleaningRig()).send(0)
  // Cleanup removes records from behind an unfinished one only if that frees enough space.
  sequence.rig.produce('jobs', Array(20).fill('x'.repeat(100_000)))
  sequence.send(0)
  sequence.rig.produce('jobs', Array(20).fill('x'.repeat(100_000)))
  sequence.cancel()
  const [oldest] = sequence.rig.receive(1)
  for (let received = [oldest]; (received = sequence.rig.receive(50)).length > 0;) sequence.rig.settle(received)
  cleanUp(sequence, 1)
  sequence.cancel()
  expect(sequence.rig.receive(5).map(({ value }) => value)).toEqual([oldest.value])
})

test('a cancelled job that cleanup has deleted is not found if no other job has its id', () => {
  const sequence = new Sequence(cleaningRig()).send(0)
  sequence.cancel()
  cleanUp(sequence, 0)
  expect(sequence.cancel()).toEqual({ job: null, isCancelled: false })
})

test.each([{}, { order: 'key' }, { fair: true }] as const)(
  'a cancellation selects the delayed job after cleanup has deleted a later job that ran, with %j',
  (settings) => {
    const sequence = new Sequence(cleaningRig(settings)).send(86_400_000)
    for (let count = 0; count < 2; count++) sequence.send(0).cancel()
    sequence.send(0).run(1)
    cleanUp(sequence, 3)
    expect(sequence.cancel()).toMatchObject({ isCancelled: true, delayed: { deliverAt: sequence.jobs[0].deliverAt } })
  },
)

test('a repeated cancellation spares a delayed job after an older job and a job with another id have run', () => {
  const sequence = new Sequence(cleaningRig()).send(86_400_000).send(0).send(0)
  sequence.cancel()
  new Sequence(sequence.rig).send(0)
  sequence.rig.settle(sequence.rig.receive(5))
  cleanUp(sequence, 2)
  expect(sequence.cancel()).toMatchObject({ job: { offset: 1 }, leavesDelayed: true })
})
