// Which messages an SQS receive returns while other messages are in flight, failing or far more numerous.

import { expect, test } from 'bun:test'
import { sendPost } from '../client.ts'
import { forEachTarget } from '../target.ts'
import { type SqsTestQueue, SqsTestClient } from './sqs-client.ts'

const STANDARD = { VisibilityTimeout: '600' }
const FIFO = { ...STANDARD, FifoQueue: 'true', ContentBasedDeduplication: 'true' }
const WAIT = { WaitTimeSeconds: 20 }
const ONE = { ...WAIT, MaxNumberOfMessages: 1 }
const numbersOf = (messages: readonly Record<string, unknown>[]) => messages.map(({ Body }) => Number(Body))
const range = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => from + i)

forEachTarget((target) => {
  const sqs = new SqsTestClient(target)

  /** Creates a queue whose messages are the numbers below `count`. One native request is faster than many batches. */
  async function createFilled(
    attributes: Record<string, string>,
    count: number,
    groupOf: (i: number) => unknown,
  ): Promise<SqsTestQueue> {
    const queue = await sqs.createQueue(attributes)
    const records = range(0, count).map((value) => ({ key: String(groupOf(value)), value }))
    const { status } = await sendPost(target(), `/v1/topics/${queue.name}/records`, JSON.stringify({ records }), {
      'content-type': 'application/json',
    })
    expect(status).toBe(200)
    return queue
  }

  test('a FIFO group keeps its order if receives find it blocked', async () => {
    const queue = await createFilled(FIFO, 40, () => 'g')
    for (let next = 0; next < 40;) {
      const messages = await queue.receive(WAIT)
      expect(numbersOf(messages)).toEqual(range(next, next + Math.max(1, messages.length)))
      expect(await queue.receive()).toEqual([])
      await queue.settle(messages)
      next += messages.length
    }
  })

  test('a receive is filled from one FIFO group, so ten consumers get ten interleaved groups', async () => {
    const queue = await createFilled(FIFO, 100, (i) => i % 10)
    for (let consumer = 0; consumer < 10; consumer++) {
      const numbers = numbersOf(await queue.receive(WAIT))
      expect(numbers).toEqual(range(0, 10).map((i) => numbers[0] + 10 * i))
    }
  })

  test('the first message of a FIFO batch can be received again while the others are in flight', async () => {
    const queue = await createFilled(FIFO, 5, () => 'g')
    const [first, , third] = await queue.receive({ ...WAIT, MaxNumberOfMessages: 3 })
    await queue.settle([third], 0)
    expect(await queue.receive()).toEqual([])
    await queue.settle([first], 0)
    expect(numbersOf(await queue.receive(WAIT))).toEqual([0])
  })

  test.each([
    ['deletes a standard', STANDARD, null, '0'],
    ['does not delete a FIFO', FIFO, 'InvalidParameterValue', '1'],
  ])('an older handle %s message that was received again', async (_, attributes, error, inFlight) => {
    const queue = await createFilled(attributes, 1, () => 'g')
    const [{ ReceiptHandle }] = await queue.receive({ ...WAIT, VisibilityTimeout: 0 })
    const latest = await queue.receive(WAIT)
    expect(await queue.errorOf('DeleteMessage', { ReceiptHandle })).toBe(error)
    expect(await queue.attributes()).toMatchObject({ ApproximateNumberOfMessagesNotVisible: inFlight })
    await queue.settle(latest)
  })

  test.each([
    ['a standard queue', STANDARD, () => 'g'],
    ['other FIFO groups', FIFO, (i: number) => i],
  ])('three messages that always fail do not starve %s', async (_, attributes, groupOf) => {
    const queue = await createFilled(attributes, 23, groupOf)
    let completed = 0
    for (let i = 0; i < 100 && completed < 20; i++) {
      const messages = await queue.receive(ONE)
      const fails = numbersOf(messages)[0] < 3
      await queue.settle(messages, fails ? 0 : undefined)
      if (!fails) completed++
    }
    expect(completed).toBe(20)
  })

  test('each of 110 FIFO groups with a backlog is served while the others are in flight', async () => {
    const queue = await createFilled(FIFO, 11_000, (i) => Math.floor(i / 100))
    for (let group = 0; group < 110; group++) expect(numbersOf(await queue.receive(ONE))[0] % 100).toBe(0)
  })

  test('a standard queue serves a quiet group before the backlog of a flooding one', async () => {
    const queue = await createFilled(STANDARD, 2_000, () => 'flooding')
    await queue.call('SendMessage', { MessageBody: '-1', MessageGroupId: 'quiet' })
    let ahead = 0
    while (ahead < 100 && numbersOf(await queue.receive(ONE))[0] >= 0) ahead++
    expect(ahead).toBeLessThan(100)
  })

  test('more than 10,000 messages can be in flight', async () => {
    const queue = await createFilled(STANDARD, 10_110, () => 'g')
    for (let count = 0; count < 10_110;) {
      const received = (await Promise.all(range(0, 50).map(() => queue.receive({ AttributeNames: [] })))).flat()
      const { length } = received.length > 0 ? received : await queue.receive(WAIT)
      expect(length).toBeGreaterThan(0)
      count += length
    }
    expect(await queue.attributes()).toMatchObject({ ApproximateNumberOfMessagesNotVisible: '10110' })
  })
})
