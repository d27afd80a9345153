// Tests the count of an SQS move task whose broker is killed between two saves of its progress.

import { expect, test } from 'bun:test'
import { SqsTestClient } from '../../conformance/sqs/sqs-client.ts'
import { BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'

test('a move task counts the messages that it moved just before a crash', async () => {
  const { folder, remove } = createScratchFolder('move-task')
  let broker = await BrokerProcess.start({ data: folder })
  const sqs = new SqsTestClient(() => ({
    name: 'broker',
    port: broker.port,
    fetch: (path, init) => fetch(broker.url + path, init),
  }))
  try {
    const [SourceArn, DestinationArn] = ['dead', 'live'].map((name) => `arn:aws:sqs:us-east-1:000000000000:${name}`)
    const { QueueUrl } = await sqs.call('CreateQueue', { QueueName: 'dead' })
    const RedrivePolicy = JSON.stringify({ deadLetterTargetArn: SourceArn, maxReceiveCount: 1 })
    await sqs.call('CreateQueue', { QueueName: 'live', Attributes: { RedrivePolicy } })
    for (let i = 0; i < 6; i++) await sqs.call('SendMessage', { QueueUrl, MessageBody: 'job' })
    await sqs.call('StartMessageMoveTask', { SourceArn, DestinationArn, MaxNumberOfMessagesPerSecond: 3 })
    await waitUntil(async () => (await broker.call('GET', '/v1/topics/dead/queues/dead')).completed > 0)
    await broker.kill()
    broker = await BrokerProcess.start({ data: folder })
    const task = async () => (await sqs.call('ListMessageMoveTasks', { SourceArn }))['Results'][0]
    await waitUntil(async () => (await task()).Status !== 'RUNNING')
    expect(await task()).toMatchObject({ Status: 'COMPLETED', ApproximateNumberOfMessagesMoved: 6 })
  } finally {
    await broker.kill()
    remove()
  }
})
