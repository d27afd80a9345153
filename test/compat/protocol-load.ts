// Generates SQS and Kafka traffic for a rolling upgrade, with the AWS SDK and KafkaJS. The SQS client uses only one
// broker, and the Kafka clients follow the leaders. Each request is retried until it is acknowledged.

import { SQS } from '@aws-sdk/client-sqs'
import { expect } from 'bun:test'
import { Kafka, logLevel, Partitioners } from 'kafkajs'
import { pollUntilTrue } from '../support/broker-process.ts'
import { PARTITIONS, retry, RETRY_MS, WITHIN_MS } from './mixed-load.ts'

export const KAFKA_TOPIC = 'events'

export class ProtocolLoad {
  rounds = 0
  /** The values in the order of their first delivery. */
  readonly #received = { sqs: new Set<string>(), kafka: new Set<string>() }
  readonly #repeats: string[] = []
  readonly #sqs: SQS
  readonly #producer
  readonly #consumer
  #queueUrl = ''
  #isStopping = false

  constructor(url: string, kafkaAddresses: () => string[]) {
    const credentials = { accessKeyId: 'any', secretAccessKey: 'any' }
    this.#sqs = new SQS({ endpoint: url, region: 'local', credentials })
    const kafka = new Kafka({
      brokers: kafkaAddresses,
      logLevel: logLevel.NOTHING,
      connectionTimeout: 30_000,
      retry: { initialRetryTime: RETRY_MS, maxRetryTime: 1_000 },
    })
    // Without a producer id, a retried write may be stored twice.
    this.#producer = kafka.producer({ idempotent: true, createPartitioner: Partitioners.DefaultPartitioner })
    // KafkaJS restarts a consumer only after the errors that it considers temporary, so the test would see any other.
    this.#consumer = kafka.consumer({ groupId: 'kafka-reader', maxWaitTimeInMs: 200, sessionTimeout: 10_000 })
  }

  async run(): Promise<void> {
    const Attributes = { FifoQueue: 'true', VisibilityTimeout: '60' }
    this.#queueUrl = (await retry(() => this.#sqs.createQueue({ QueueName: 'orders.fifo', Attributes }))).QueueUrl!
    await retry(() => this.#producer.connect())
    await retry(() => this.#consumer.subscribe({ topic: KAFKA_TOPIC, fromBeginning: true }))
    const [offsets, committed] = [new Map<string, number>(), new Map<number, number>()]
    this.#consumer.on(this.#consumer.events.COMMIT_OFFSETS, ({ payload }) => {
      for (const { partition, offset } of payload.topics.flatMap(({ partitions }) => partitions))
        committed.set(Number(partition), Number(offset))
    })
    await this.#consumer.run({
      eachMessage: async ({ partition, message }) => {
        const [value, offset] = [String(message.value), Number(message.offset)]
        // KafkaJS drops a commit if its coordinator has moved, and reads those records again.
        if (offsets.get(value) === offset && offset >= (committed.get(partition) ?? 0)) return
        offsets.set(value, offset)
        this.#note('kafka', value, `at offset ${offset}`)
      },
    })
    while (!this.#isStopping) {
      const [value, partition] = [String(this.rounds), this.rounds % PARTITIONS]
      const message = { MessageBody: value, MessageGroupId: String(partition), MessageDeduplicationId: value }
      await Promise.all([
        retry(() => this.#sqs.sendMessage({ QueueUrl: this.#queueUrl, ...message })),
        retry(() => this.#producer.send({ topic: KAFKA_TOPIC, messages: [{ value, partition }] })),
        this.#receive(),
      ])
      this.rounds++
      await Bun.sleep(RETRY_MS)
    }
  }

  stop(): void {
    this.#isStopping = true
  }

  /** Asserts that both protocols deliver every acknowledged value, in the order of its partition or message group. */
  async expectDelivered(): Promise<void> {
    await pollUntilTrue(Date.now() + WITHIN_MS, async () => {
      await this.#receive()
      return Object.values(this.#received).every(({ size }) => size >= this.rounds)
    }).catch(() => {})
    const byPartition = (values: Iterable<number>) => Object.groupBy(values, (value) => value % PARTITIONS)
    const sent = byPartition(Array(this.rounds).keys())
    for (const [protocol, values] of Object.entries(this.#received))
      expect({ [protocol]: byPartition(Array.from(values, Number)) }).toEqual({ [protocol]: sent })
    expect(this.#repeats).toEqual([])
  }

  async close(): Promise<void> {
    this.#sqs.destroy()
    await Promise.allSettled([this.#producer.disconnect(), this.#consumer.disconnect()])
  }

  #note(protocol: 'sqs' | 'kafka', value: string, position = ''): void {
    if (this.#received[protocol].has(value)) this.#repeats.push(`${protocol}: ${value} ${position}`)
    this.#received[protocol].add(value)
  }

  async #receive(): Promise<void> {
    const QueueUrl = this.#queueUrl
    const { Messages = [] } = await retry(() => this.#sqs.receiveMessage({ QueueUrl, MaxNumberOfMessages: 10 }))
    for (const { Body } of Messages) this.#note('sqs', Body!)
    for (const { ReceiptHandle } of Messages) await retry(() => this.#sqs.deleteMessage({ QueueUrl, ReceiptHandle }))
  }
}
