// Writes to partition 0 of a topic with the same requests on Apache Kafka and on Naru.

import type { ApiName } from '../../../src/edge/frontends/kafka/protocol/frames.ts'
import { waitUntil } from '../../support/broker-process.ts'
import { encodeBatch, type KafkaRecord } from '../../support/kafka/batches.ts'
import { addPartitionsRequest, firstError, type Session } from '../../support/kafka/transactions.ts'
import { produceRequest, type Request, type Response, WireClient } from '../../support/kafka/wire-client.ts'

export class PartitionWriter {
  readonly port: number
  readonly topic: string
  readonly client: WireClient
  #session: Session | null = null
  #sequence = 0

  constructor(port: number, topic: string) {
    this.port = port
    this.topic = topic
    this.client = WireClient.connect(port)
  }

  /** Repeats a request until it succeeds, because Kafka loads partitions and ends transactions in the background. */
  async send<Api extends ApiName>(api: Api, body: Request<Api>): Promise<Response<Api>> {
    let response!: Response<Api>
    await waitUntil(async () => firstError((response = await this.client.send(api, body))).errorCode === 0)
    return response
  }

  async create(settings: Record<string, string> = {}): Promise<void> {
    const configs = Object.entries(settings).map(([name, value]) => ({ name, value }))
    await this.send('CreateTopics', { topics: [{ name: this.topic, numPartitions: 1, replicationFactor: 1, configs }] })
  }

  async write(...values: string[]): Promise<void> {
    await this.send('Produce', produceRequest(this.topic, encodeBatch(values.map(toRecord))))
  }

  /** Resolves when the marker is in the log. */
  async transact(values: readonly string[], end: 'commit' | 'abort'): Promise<void> {
    const session = (this.#session ??= await this.#startSession())
    const markerOffset = (await this.endOffset()) + values.length
    await this.send('AddPartitionsToTxn', addPartitionsRequest(session, this.topic, [0]))
    if (values.length > 0) {
      const batch = encodeBatch(values.map(toRecord), { ...session, sequence: this.#sequence })
      await this.send('Produce', { ...produceRequest(this.topic, batch), transactionalId: session.transactionalId })
      this.#sequence += values.length
    }
    await this.send('EndTxn', { ...session, committed: end === 'commit' })
    await waitUntil(async () => (await this.endOffset()) > markerOffset)
  }

  async endOffset(): Promise<number> {
    const { topics } = await this.send('ListOffsets', {
      topics: [{ name: this.topic, partitions: [{ timestamp: -1 }] }],
    })
    return topics[0].partitions[0].offset
  }

  /** Lets retention delete all records. */
  async expireAll(): Promise<void> {
    const setRetention = (value: string) =>
      this.send('IncrementalAlterConfigs', {
        resources: [{ resourceType: 2, resourceName: this.topic, configs: [{ name: 'retention.ms', value }] }],
      })
    const end = await this.endOffset()
    await setRetention('3000')
    await waitUntil(async () => (await this.client.fetch(this.topic, end)).logStartOffset === end)
    await setRetention('-1')
  }

  [Symbol.dispose](): void {
    this.client.close()
  }

  async #startSession(): Promise<Session> {
    const named = { transactionalId: this.topic, transactionTimeoutMs: 60_000 }
    await this.send('FindCoordinator', { keyType: 1, coordinatorKeys: [this.topic] })
    return { ...named, ...(await this.send('InitProducerId', named)) }
  }
}

function toRecord(value: string): KafkaRecord {
  return { key: value, value, headers: [['h', 'h']], timestamp: Date.now() }
}
