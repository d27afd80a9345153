// Cancels produced jobs that share an id in every short sequence of steps, and checks which of them run.

import { expect, test } from 'bun:test'
import type { DelayedProduceSession } from '../../../../../src/core/services/schedules/index.ts'
import { RecordFieldSpans, setRecordHeaders } from '../../../../../src/core/storage/record/index.ts'
import { buildProduceRequest } from '../../../../support/broker-rig.ts'
import { byTier } from '../../../../support/repetitions.ts'
import { JOBS_QUEUE, QueueRig } from '../queue-rig.ts'

const DELAYS_MS = { send: 0, short: 300, long: 4_000 }
const STEPS = ['send', 'short', 'long', 'run', 'cancel', 'pass'] as const
type Step = (typeof STEPS)[number] | 'crash'

interface Job {
  readonly value: string
  readonly deliverAt: number
  hasRun?: true
  isCancelled?: true
}

let idCount = 0

class Sequence {
  readonly jobs: Job[] = []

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

  cancel(all = false) {
    return this.rig.run(this.rig.broker.queues.cancel({ ...JOBS_QUEUE, job: { id: this.id, all } }))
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
    if (this.jobs.some(({ hasRun, isCancelled }) => hasRun === isCancelled))
      faults.push('the answers do not match the jobs that ran')
    return faults.map((fault) => `${steps.join(', ')}: ${fault}`)
  }

  *#checkCancellation(): Iterable<string> {
    const open = this.jobs.filter(({ hasRun, isCancelled }) => !hasRun && !isCancelled)
    let answer = this.cancel()
    if (open.length > 1 !== ('kind' in answer && answer.kind === 'ambiguous-id'))
      yield 'it has chosen among several jobs'
    if (open.length > 1) answer = this.cancel(true)
    if ('kind' in answer || (open.length > 0 && !answer.isCancelled)) yield 'an unfinished job was left'
    else if (answer.isCancelled && this.jobs.every(({ hasRun }) => hasRun)) yield 'the answer is untrue'
    for (const job of open) job.isCancelled = true
  }
}

function* extend(steps: readonly Step[], lengthMax: number): Iterable<Step[]> {
  yield [...steps, 'cancel']
  if (steps.length + 1 < lengthMax) for (const step of STEPS) yield* extend([...steps, step], lengthMax)
}

// Steps before the first job do nothing, and the final run covers those after the last cancellation.
for (const first of ['send', 'short', 'long'] as const)
  test.each([...STEPS])(
    `every sequence that starts with ${first} and %s runs only the jobs that were not cancelled`,
    (second) => {
      const { rig } = new Sequence()
      const sequences = [...extend([first, second], byTier(4, 3))]
      expect(sequences.flatMap((steps) => new Sequence(rig).check(steps))).toEqual([])
    },
  )

test.each(['send', 'short', 'long'] as const)('a crash after a cancellation changes no later answer: %s', (first) => {
  const sequences = Array.from(extend([first], 2), (steps) => [...extend([...steps, 'crash'], steps.length + 3)]).flat()
  expect(sequences.flatMap((steps) => new Sequence().check(steps))).toEqual([])
})

test('a job that was cancelled at level 10 leaves its id to a later job', () => {
  const sequence = new Sequence(new QueueRig().startOnOldFolder('level 10: a cancelled job'), 'target')
  expect(sequence.send(60_000).cancel()).toHaveProperty('delayed')
})

test('an id does not select the delayed job of another topic', () => {
  const sequence = new Sequence()
  new Sequence(sequence.rig).send(60_000)
  // Some of these topics share the coordinator of the queue's topic.
  for (let i = 0; i < 40; i++) {
    sequence.rig.create(`other${i}`)
    sequence.send(60_000, `other${i}`)
  }
  expect(sequence.cancel()).toEqual({ job: null, isCancelled: false, summary: null })
})

const cleaningRig = (settings = {}) =>
  new QueueRig().start().create('jobs', 1, { keep: 'unfinished', segmentMs: 1_000 }).put(settings)

/** Lets cleanup delete the cancelled job, and restarts the broker. */
function cleanUp({ rig, jobs }: Sequence, index: number): void {
  rig.pass(600_000)
  rig.restart().pass(1_000)
  expect(rig.values('jobs')).not.toContain(jobs[index].value)
}

test('a cancelled job that cleanup has deleted is not found if no other job has its id', () => {
  const sequence = new Sequence(cleaningRig()).send(0)
  sequence.cancel()
  cleanUp(sequence, 0)
  expect(sequence.cancel()).toEqual({ job: null, isCancelled: false, summary: null })
})
