// A Kafka client that sends single requests of any version, over a socket or to a listener in the same process.

import { connect } from 'node:net'
import { type ConnectionOptions, connect as connectTls } from 'node:tls'
import type { Draft } from '../../../src/edge/frontends/kafka/protocol/field.ts'
import type { ApiName, KafkaRequest } from '../../../src/edge/frontends/kafka/protocol/frames.ts'
import { MessageReader } from '../../../src/edge/frontends/kafka/protocol/message-reader.ts'
import { MessageWriter } from '../../../src/edge/frontends/kafka/protocol/message-writer.ts'
import { type ApiMessages, APIS } from '../../../src/edge/frontends/kafka/protocol/messages.gen.ts'
import type { BrokerProcess } from '../broker-process.ts'

export type Request<Api extends ApiName> = Draft<KafkaRequest<Api>>
export type Response<Api extends ApiName> = ApiMessages[Api]['response']

/** The versions with which each transaction has its own epoch, and a write adds its partition or group (KIP-890). */
export const EPOCH_VERSIONS = { Produce: 12, TxnOffsetCommit: 5, EndTxn: 5 } as const

/** Returns the newest version with which a producer keeps its epoch. */
export function defaultVersion(api: ApiName): number {
  return api in EPOCH_VERSIONS ? EPOCH_VERSIONS[api as keyof typeof EPOCH_VERSIONS] - 1 : APIS[api].versionMax
}

export class DisconnectedError extends Error {}

const kafkaPorts = new WeakMap<BrokerProcess, number>()

/** Returns the Kafka port of a broker. The first call must come soon after its start, because only recent output is kept. */
export function kafkaPortOf(broker: BrokerProcess): number {
  return kafkaPorts.getOrInsertComputed(broker, () => Number(/kafka-listening.*?"port":(\d+)/.exec(broker.output)![1]))
}

export function encodeRequest<Api extends ApiName>(
  api: Api,
  body: Request<Api>,
  { version = defaultVersion(api), correlationId = 0, clientId = 'test' } = {},
): Buffer {
  const writer = new MessageWriter()
  writer.int32(0)
  writer.int16(APIS[api].key)
  writer.int16(version)
  writer.int32(correlationId)
  writer.string(clientId)
  writer.version = version
  writer.isFlexible = version >= APIS[api].flexibleSince
  writer.emptyTaggedFields()
  writer.struct(APIS[api].request, body)
  const frame = Buffer.concat(writer.finish())
  frame.writeInt32BE(frame.length - 4)
  return frame
}

export class WireClient {
  clientId = 'test'
  isClosed = false
  readonly write: (bytes: Uint8Array) => void
  readonly close: () => void
  readonly #waiting: PromiseWithResolvers<Buffer>[] = []
  #input: Buffer = Buffer.alloc(0)
  #nextCorrelationId = 1

  constructor(write: (bytes: Uint8Array) => void, close: () => void) {
    this.write = write
    this.close = close
  }

  static connect(port: number, tls?: ConnectionOptions): WireClient {
    const host = '127.0.0.1'
    const socket = tls === undefined ? connect({ host, port, noDelay: true }) : connectTls({ host, port, ...tls })
    const client = new WireClient(
      (bytes) => void socket.write(bytes),
      () => void socket.end(),
    )
    socket.on('data', (chunk: Buffer) => client.onData(chunk))
    socket.on('error', () => {}).on('close', () => client.onClosed())
    return client
  }

  [Symbol.dispose](): void {
    this.close()
  }

  /** Rejects with `DisconnectedError` if the connection closes first. */
  async send<Api extends ApiName>(api: Api, body: Request<Api>, version = defaultVersion(api)): Promise<Response<Api>> {
    const correlationId = this.#nextCorrelationId++
    const reader = new MessageReader(
      await this.exchange(encodeRequest(api, body, { version, correlationId, clientId: this.clientId })),
      Infinity,
    )
    if (reader.int32() !== correlationId) throw new Error(`the response to ${api} is out of order`)
    reader.version = version > APIS[api].versionMax ? 0 : version
    reader.isFlexible = reader.version >= APIS[api].flexibleSince
    if (api !== 'ApiVersions') reader.skipTaggedFields()
    return reader.struct(APIS[api].response) as Response<Api>
  }

  /** Sends any bytes, and resolves to the next frame without its size. */
  exchange(bytes: Uint8Array): Promise<Buffer> {
    const response = Promise.withResolvers<Buffer>()
    this.#waiting.push(response)
    if (this.isClosed) this.onClosed()
    else this.write(bytes)
    return response.promise
  }

  async authenticate(secret: string, mechanism = 'PLAIN'): Promise<Response<'SaslAuthenticate'>> {
    await this.send('SaslHandshake', { mechanism })
    const message = mechanism === 'PLAIN' ? `\0naru\0${secret}` : `n,,\x01auth=Bearer ${secret}\x01\x01`
    return this.send('SaslAuthenticate', { authBytes: Buffer.from(message) })
  }

  async produce(
    topic: string,
    records: Uint8Array,
    partition = 0,
  ): Promise<Response<'Produce'>['responses'][0]['partitionResponses'][0]> {
    return (await this.send('Produce', produceRequest(topic, records, partition))).responses[0].partitionResponses[0]
  }

  async fetch(
    topic: string,
    offset: number,
    options: FetchOptions = {},
  ): Promise<Response<'Fetch'>['responses'][0]['partitions'][0]> {
    return (await this.send('Fetch', fetchRequest(topic, offset, options), 12)).responses[0].partitions[0]
  }

  onData(chunk: Uint8Array): void {
    this.#input = Buffer.concat([this.#input, chunk])
    while (this.#input.length >= 4 && this.#input.length >= 4 + this.#input.readInt32BE()) {
      const end = 4 + this.#input.readInt32BE()
      this.#waiting.shift()?.resolve(this.#input.subarray(4, end))
      this.#input = this.#input.subarray(end)
    }
  }

  onClosed(): void {
    this.isClosed = true
    for (const { reject } of this.#waiting.splice(0)) reject(new DisconnectedError('the broker closed the connection'))
  }
}

export function produceRequest(name: string, records: Uint8Array | null, index = 0): Request<'Produce'> {
  return { acks: -1, timeoutMs: 30_000, topicData: [{ name, partitionData: [{ index, records }] }] }
}

export interface FetchOptions extends Omit<Request<'Fetch'>, 'topics'> {
  readonly topicId?: string
  readonly partition?: number
  readonly partitionMaxBytes?: number
  readonly currentLeaderEpoch?: number
}

export function fetchRequest(topic: string, fetchOffset: number, options: FetchOptions = {}): Request<'Fetch'> {
  const { topicId, partition, partitionMaxBytes = 8 << 20, currentLeaderEpoch, ...rest } = options
  const partitions = [{ partition, fetchOffset, partitionMaxBytes, currentLeaderEpoch }]
  return { minBytes: 1, ...rest, topics: [{ topic, topicId, partitions }] }
}
