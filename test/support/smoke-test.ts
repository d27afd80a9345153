import { SQS } from '@aws-sdk/client-sqs'
import { expect } from 'bun:test'
import { Kafka, logLevel, Partitioners } from 'kafkajs'

/** Returns the addresses in the log of a broker that has `--kafka-port`, or null if it is not listening yet. */
export function findListeners(log: string): [url: string, kafkaPort: number] | null {
  const url = /"listening".*?"(http:[^"]+)"/.exec(log)?.[1]
  const port = /kafka-listening.*?"port":(\d+)/.exec(log)?.[1]
  return url === undefined || port === undefined ? null : [url, Number(port)]
}

/** Checks that the broker at `url` serves HTTP, its console and its manual, and completes a job from Kafka over SQS. */
export async function expectWorkingBroker(url: string, kafkaPort: number): Promise<void> {
  const records = `${url}/v1/topics/greetings/records`
  expect((await fetch(records, { method: 'POST', body: 'hello' })).status).toBe(200)
  expect(await (await fetch(records)).json()).toMatchObject({ records: [{ offset: 0, value: 'hello' }] })
  for (const path of ['/', '/docs/manual/quick-start']) {
    const page = await fetch(url + path, { headers: { accept: 'text/html' } })
    expect([page.status, await page.text()]).toEqual([200, expect.stringContaining('<html')])
  }
  const sqs = new SQS({ endpoint: url, region: 'local', credentials: { accessKeyId: 'any', secretAccessKey: 'any' } })
  const { QueueUrl } = await sqs.createQueue({ QueueName: 'jobs' })
  const kafka = new Kafka({
    brokers: [`127.0.0.1:${kafkaPort}`],
    logLevel: logLevel.NOTHING,
    connectionTimeout: 30_000,
  })
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner })
  await producer.connect()
  await producer.send({ topic: 'jobs', messages: [{ value: 'from Kafka' }] })
  await producer.disconnect()
  const { Messages } = await sqs.receiveMessage({ QueueUrl, WaitTimeSeconds: 20 })
  expect(Messages).toMatchObject([{ Body: 'from Kafka' }])
  await sqs.deleteMessage({ QueueUrl, ReceiptHandle: Messages![0].ReceiptHandle })
  expect(await (await fetch(`${url}/v1/topics/jobs/queues/jobs`)).json()).toMatchObject({ completed: 1 })
  sqs.destroy()
}
