// Dead-job handlers and final jobs on the queue of an SQS client.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { $ } from 'bun'
import { NonRetryableError, Producer, Worker } from '../../../src/client/index.ts'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { PYTHON } from '../../support/python.ts'
import { testRequiring } from '../../support/requirements.ts'

const scratch = createScratchFolder('sqs-jobs')
let broker: BrokerProcess
beforeAll(async () => void (broker = await BrokerProcess.start({ data: scratch.folder })))
afterAll(() => broker.kill().then(scratch.remove))

async function sqs(action: string, body: object) {
  const headers = { 'content-type': 'application/x-amz-json-1.0', 'x-amz-target': `AmazonSQS.${action}` }
  const response = await fetch(broker.url, { method: 'POST', headers, body: JSON.stringify(body) })
  expect(response.status).toBe(200)
  return response.json()
}

/** Creates a queue with a dead-letter queue and one message. */
async function createWithRedrive(name: string): Promise<void> {
  const dead = await sqs('CreateQueue', { QueueName: `${name}-dead` })
  const { Attributes } = await sqs('GetQueueAttributes', { ...dead, AttributeNames: ['QueueArn'] })
  const RedrivePolicy = JSON.stringify({ deadLetterTargetArn: Attributes.QueueArn, maxReceiveCount: 1 })
  const queue = await sqs('CreateQueue', { QueueName: name, Attributes: { RedrivePolicy } })
  await sqs('SendMessage', { ...queue, MessageBody: 'doomed' })
}

test('onDead handles a dead message', async () => {
  await createWithRedrive('typescript')
  const dead = Promise.withResolvers<unknown>()
  const address = { brokers: broker.url, topic: 'typescript', queue: 'typescript' }
  await using worker = new Worker({ ...address, onFailed: () => {}, onDead: ({ value }) => dead.resolve(value) })
  worker.run(() => Promise.reject(new NonRetryableError('no'))).catch(dead.reject)
  expect(await dead.promise).toBe('doomed')
})

testRequiring('python venv')('on_dead handles a dead message', async () => {
  await createWithRedrive('python')
  const program = `from naru_client import *
worker = Worker("python", "python", on_dead=lambda job, reason: (print(job.value), worker.stop()))
worker.run(lambda job: 1 / 0)`
  expect(await $`${PYTHON} -c ${program}`.env({ NARU_SERVER: broker.url }).text()).toBe('doomed\n')
})

test('an SQS client receives a final job after its batch', async () => {
  const queue = await sqs('CreateQueue', { QueueName: 'batch' })
  await broker.setUp('PUT', '/v1/topics/batch/queues/batch', { results: 'results' })
  await using producer = new Producer({ brokers: broker.url })
  await producer.sendBatchWithFinal({
    topic: 'batch',
    queue: 'batch',
    jobs: [{ value: 'a' }],
    final: { value: 'final' },
  })
  for (const body of ['a', 'final']) {
    const { Messages } = await sqs('ReceiveMessage', { ...queue, MaxNumberOfMessages: 10, WaitTimeSeconds: 20 })
    expect(Messages).toMatchObject([{ Body: expect.stringContaining(body) }])
    await sqs('DeleteMessage', { ...queue, ReceiptHandle: Messages[0].ReceiptHandle })
  }
})
