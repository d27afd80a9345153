// Compares an SQS queue with the reference model of test/sim/queue, under the workload shape of each seed. To run more
// seeds, set NARU_SQS_SEEDS to their number.

import { expect, test } from 'bun:test'
import type { ReceivedQueueRecord } from '../../core/services/queues/queue-rig.ts'
import { ATTEMPTS_MAX, type Job, QueueModel } from '../../sim/queue/model.ts'
import { SimRandom } from '../../sim/random.ts'
import { drawWorkloadShape, WORKLOAD_SHAPE_NAMES, type WorkloadShape } from '../../sim/workload-shapes.ts'
import { forEachTarget } from '../target.ts'
import { repetitionCount } from '../../support/repetitions.ts'
import { SqsTestClient, type SqsTestQueue } from './sqs-client.ts'

/** Odd seeds use a FIFO queue. The number of shapes is odd, so the default covers each shape with both kinds of queue. */
const SEED_COUNT = Number(process.env['NARU_SQS_SEEDS'] ?? repetitionCount(2, 1) * WORKLOAD_SHAPE_NAMES.length)
const STEPS = 40
const HOUR_S = 3_600

type Message = ReceivedQueueRecord & { readonly ReceiptHandle: string }

class ModelComparison {
  readonly #random: SimRandom
  readonly #shape: WorkloadShape
  /** Every delivery so far, and those that are still in flight. */
  readonly #received: Message[] = []
  #held: Message[] = []

  constructor(
    seed: number,
    readonly queue: SqsTestQueue,
    readonly model: QueueModel,
  ) {
    this.#random = new SimRandom(seed, 'sqs workers')
    this.#shape = drawWorkloadShape(seed)
  }

  async run(): Promise<void> {
    for (let step = 0; step < STEPS; step++) {
      const action = this.#random.unit()
      if (action < 0.2) await this.#send()
      else if (action < 0.55) await this.#receive(this.#random.pick([1, 3, 10]))
      else if (action < 0.85)
        await this.#work(this.#random.pick([undefined, undefined, 0, 0, HOUR_S]), this.#random.pick([0.5, 1]))
      else if (action < 0.95) await this.#deleteWithAnyHandle()
      else await this.#compareCounts()
    }
    while (this.#held.length + this.model.inState('pending').length > 0)
      await (this.#held.length > 0 ? this.#work(undefined, 1) : this.#receive(10))
    await this.#receive(10)
    await this.#compareCounts()
  }

  async #send(): Promise<void> {
    const { model } = this
    const length = this.#random.int(1, Math.min(9, this.#shape.burstMax))
    const jobs = Array.from({ length }, () => model.add(this.#shape.nextJob()))
    // A FIFO queue must drop the duplicate.
    if (model.isOrdered) jobs.push(this.#random.pick(model.jobs))
    const Entries = jobs.map(({ key, value }, i) => ({ Id: `${i}`, MessageBody: value, MessageGroupId: key }))
    expect(await this.queue.call('SendMessageBatch', { Entries })).not.toHaveProperty('Failed')
  }

  async #receive(recordsMax: number): Promise<void> {
    const { model } = this
    const isExpected = model.findDeliverable() !== undefined || model.jobs.some((job) => this.#isReturned(job))
    const replies = await this.queue.receive({ MaxNumberOfMessages: recordsMax, WaitTimeSeconds: isExpected ? 20 : 0 })
    const messages = replies.map(
      ({ Body, ReceiptHandle, Attributes }) =>
        ({ value: Body, attempt: Number(Attributes.ApproximateReceiveCount), ReceiptHandle }) as Message,
    )
    const others = messages.filter((message) => {
      const job = model.jobOf(message)
      if (!this.#isReturned(job)) return true
      expect(message.attempt).toBe(job.failures + 1)
      job.state = 'leased'
      return false
    })
    // An SQS queue has no backoff, so every retry is due.
    model.deliver(others, { recordsMax, perKeyMax: recordsMax, isDone: false }, Infinity)
    if (isExpected) expect(messages).not.toBeEmpty()
    this.#held.push(...messages)
    this.#received.push(...messages)
  }

  /** Whether a FIFO message is visible again and leads its group. Unlike in the model, later ones do not block it. */
  #isReturned(job: Job): boolean {
    const { model } = this
    if (!model.isOrdered || job.state !== 'pending') return false
    const held = this.#held.map((message) => model.jobOf(message)).filter(({ key }) => key === job.key)
    const isOldest = model.inState('pending').find(({ key }) => key === job.key) === job
    return isOldest && held.length > 0 && held.every(({ value }) => Number(value) > Number(job.value))
  }

  /** Deletes a share of the messages in flight, or sets their visibility. Jobs that always fail become visible. */
  async #work(visibilityS: number | undefined, share: number): Promise<void> {
    const { model } = this
    const chosen = this.#held.filter(() => this.#random.chance(share)).slice(0, 10)
    for (const [seconds, messages] of Map.groupBy(chosen, (one) => (model.jobOf(one).alwaysFails ? 0 : visibilityS))) {
      await this.queue.settle(messages, seconds)
      if (seconds === HOUR_S) continue
      this.#held = this.#held.filter((one) => !messages.includes(one))
      for (const one of messages)
        model.settle(model.jobOf(one), seconds === 0 ? { kind: 'set-visibility', leaseMs: 0 } : { kind: 'ack' }, 0)
    }
  }

  async #deleteWithAnyHandle(): Promise<void> {
    if (this.model.isOrdered || this.#received.length === 0) return
    const message = this.#random.pick(this.#received)
    const job = this.model.jobOf(message)
    await this.queue.settle([message])
    if (job.state !== 'dead') this.model.settle(job, { kind: 'ack' }, 0)
    this.#held = this.#held.filter(({ value }) => value !== message.value)
  }

  async #compareCounts(): Promise<void> {
    expect(await this.queue.attributes()).toMatchObject({
      ApproximateNumberOfMessages: String(this.model.inState('pending').length),
      ApproximateNumberOfMessagesNotVisible: String(this.#held.length),
    })
  }
}

forEachTarget((target) => {
  const sqs = new SqsTestClient(target)

  test.each(Array.from({ length: SEED_COUNT }, (_, i) => i + 1))(
    'a queue matches its model with seed %d',
    async (seed) => {
      const model = new QueueModel(seed % 2 === 1)
      const attributes = {
        VisibilityTimeout: `${HOUR_S}`,
        ...(model.isOrdered && { FifoQueue: 'true', ContentBasedDeduplication: 'true' }),
      }
      const dead = await sqs.createQueue(attributes)
      const RedrivePolicy = JSON.stringify({ deadLetterTargetArn: dead.arn, maxReceiveCount: ATTEMPTS_MAX })
      const queue = await sqs.createQueue({ ...attributes, RedrivePolicy })
      await new ModelComparison(seed, queue, model).run()

      const expected = model.inState('dead').map(({ value }) => value)
      const copied: string[] = []
      for (;;) {
        const messages = await dead.receive({ WaitTimeSeconds: copied.length < expected.length ? 20 : 0 })
        if (messages.length === 0) break
        copied.push(...messages.map(({ Body }) => Body))
        await dead.settle(messages)
      }
      expect(copied.sort()).toEqual(expected.sort())
      for (const one of [queue, dead]) await one.call('DeleteQueue')
    },
  )
})
