// Runs a complete broker on a simulated disk with a virtual clock, and provides helpers for client operations. Tests
// never wait in real time.

import { dirname } from 'node:path'
import { Broker, type BrokerSettings } from '../../src/core/broker/index.ts'
import type { FetchRequest, ProduceRefusal } from '../../src/core/data/contracts/index.ts'
import { FetchSession } from '../../src/core/data/fetch/index.ts'
import { type ProduceOutcome, type ProduceRequest, ProduceSession } from '../../src/core/data/produce/index.ts'
import { TopicRoutingTable } from '../../src/core/data/replicas/index.ts'
import type { TopicCommand, TopicConfigPatch } from '../../src/core/cluster/metadata/index.ts'
import { isSegmentPath } from '../../src/core/storage/log/index.ts'
import {
  type Disk,
  type EventLogger,
  type Meter,
  NO_PEER_NETWORK,
  type PushSender,
  type CronEvaluator,
} from '../../src/core/foundation/ports/index.ts'
import {
  batchBytesOf,
  RecordAttribute,
  RecordReader,
  RecordFieldSpans,
  setRecordHeaders,
} from '../../src/core/storage/record/index.ts'
import { JournaledDisk } from '../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../src/edge/host/index.ts'
import { POISONING } from '../sim/buffer-poisoning.ts'
import { SimClock } from '../sim/clock.ts'
import { keepAllUnsynced, type PowerLossPolicy, SimDisk, type SimDiskOptions } from '../sim/disk.ts'
import { SimRandom } from '../sim/random.ts'
import { readOldFolder } from './old-data/index.ts'

export interface TestRecordInput {
  idempotencyKey?: string
  key?: string
  value: string
  isTombstone?: boolean
  tags?: readonly string[]
  ttlMs?: number
  headers?: Readonly<Record<string, string>>
}

export interface DecodedTestRecord {
  offset: number
  key: string | null
  value: string
}

export interface BrokerRigOptions extends SimDiskOptions {
  isJournaled?: boolean
  settings?: Partial<BrokerSettings>
  metadataSnapshotBytes?: number
  scheduleSnapshotBytes?: number
  seed?: number
  pushSender?: PushSender
  cronTimes?: CronEvaluator
  /** If true, the broker runs as the first and only member of a cluster instead of standalone. */
  isFirst?: boolean
}

const JOURNAL_OPTIONS = { filesMin: 1, bytesPerFileMax: 64 * 1024, halfBytes: 16 * 4096 }
const encoder = new TextEncoder()
const decoder = new TextDecoder()

/** The cluster options for the first broker of a cluster. */
const FIRST_BROKER_CLUSTER_OPTIONS = {
  peers: NO_PEER_NETWORK,
  joins: false,
  address: 'http://1',
  rack: null,
  bootId: '1',
}

const meter: Meter = {
  counter: () => ({ add: () => {} }),
  gauge: () => {},
  histogram: () => ({ observe: () => {} }),
}

export class BrokerRig {
  disk: SimDisk
  broker!: Broker
  readonly halts: string[] = []
  onHalt: (() => void) | null = null
  /** The names of the logged warning and error events, in order. */
  readonly complaints: string[] = []
  readonly #options: BrokerRigOptions
  readonly #random: SimRandom
  /** The write-ahead journal between the broker and the disk, or null if journaling is off. */
  #journaled: JournaledDisk | null = null

  constructor(options: BrokerRigOptions = {}) {
    this.#options = options
    this.#random = new SimRandom(options.seed ?? 1, 'broker')
    this.disk = new SimDisk(new SimClock(), options)
  }

  get clock(): SimClock {
    return this.disk.clock
  }

  run<T>(promise: Promise<T>): T {
    return this.clock.run(promise)
  }

  pass(ms: number): void {
    this.clock.pass(ms)
  }

  start(): this {
    this.run(this.starting())
    return this
  }

  /** Starts the broker on a folder of old-data/recipes.ts.txt, at the time at which that folder was closed. */
  startOnOldFolder(name: string): this {
    const { nowMs, files } = readOldFolder(name)
    for (const [path, bytes] of files) {
      if (path.includes('/')) this.disk.createFolder(dirname(path))
      const file = this.disk.open(path, 'create')
      file.write(bytes, 0)
      file.close()
    }
    this.disk = this.disk.powerLoss(keepAllUnsynced)
    this.clock.wallOffsetMs += nowMs + 1 - this.clock.now()
    return this.start()
  }

  async starting(): Promise<void> {
    const complain = (event: string): void => void this.complaints.push(event)
    const events: EventLogger = { info: () => {}, warn: complain, error: complain }
    const disk = await this.#diskFor(events)
    const { settings, metadataSnapshotBytes, scheduleSnapshotBytes, isFirst = false } = this.#options
    this.broker = await Broker.start({
      disk,
      eraseJournalHalf: async () => this.#journaled?.eraseJournalHalf(),
      clock: this.clock,
      random: this.#random,
      codec: bunCodec,
      freeing: POISONING,
      meter,
      events,
      settings: {
        autoCreateTopics: true,
        topicDefaults: { partitions: 1, replicationFactor: 3, config: {} },
        foreignFiles: ['journal'],
        ...settings,
      },
      halt: (why, error) => {
        this.halts.push(`${why}: ${String(error)}`)
        this.onHalt?.()
      },
      ...(this.#options.pushSender && { pushSender: this.#options.pushSender }),
      ...(this.#options.cronTimes && { cronTimes: this.#options.cronTimes }),
      ...(isFirst && { cluster: FIRST_BROKER_CLUSTER_OPTIONS }),
      ...(metadataSnapshotBytes === undefined ? {} : { metadataSnapshotBytes }),
      ...(scheduleSnapshotBytes === undefined ? {} : { scheduleSnapshotBytes }),
    })
  }

  async #diskFor(events: EventLogger): Promise<Disk> {
    const { disk } = this
    this.#journaled = null
    if (this.#options.isJournaled !== true) return disk
    const world = { codec: bunCodec, random: this.#random, events }
    return (this.#journaled = await JournaledDisk.open(disk, world, isSegmentPath, JOURNAL_OPTIONS))
  }

  eraseJournalHalf(): Promise<void> {
    return this.#journaled!.eraseJournalHalf()
  }

  /** Shuts the broker down gracefully. */
  async stopping(): Promise<void> {
    await this.broker.close()
    await this.#journaled?.close()
  }

  /** Stops the broker gracefully, and starts it again after `offMs`. */
  restart(offMs = 0): this {
    this.run(this.stopping())
    this.clock.wallOffsetMs += offMs
    this.disk = this.disk.kill()
    return this.start()
  }

  /** Kills the broker and starts it again. If `outcome` is given, simulates a power loss with that outcome instead. */
  crash(outcome: PowerLossPolicy | null = null): this {
    this.disk = outcome === null ? this.disk.kill() : this.disk.powerLoss(outcome)
    return this.start()
  }

  /** Makes the disk full by limiting its capacity to the bytes in use. */
  fill(): void {
    const used = this.disk.paths().reduce((sum, path) => sum + this.disk.contentOf(path).length, 0)
    this.disk.totalBytes = used
  }

  makeRoom(): void {
    this.disk.totalBytes = Number.POSITIVE_INFINITY
    this.pass(1_500)
  }

  submit(command: TopicCommand): string {
    return this.run(this.broker.submit(command)).kind
  }

  create(name: string, partitions = 1, config: TopicConfigPatch = {}): this {
    const reply = this.submit({ kind: 'create-topic', name, partitions, config: { ...config } })
    if (reply !== 'created') throw new Error(reply)
    return this
  }

  // Producing.

  tryOpen(topic: string, fields: Partial<ProduceRequest> = {}): ProduceSession | ProduceRefusal {
    const opened = this.broker.openProduce(buildProduceRequest(topic, fields))
    return opened instanceof Promise ? this.run(opened) : opened
  }

  /**
   * Registers a new idempotent producer. Returns a function that builds the request fields for a write to partition 0
   * with a given sequence number.
   */
  numbered(): (sequence: number, epoch?: number) => Pick<ProduceRequest, 'partition' | 'producer'> {
    const reply = this.run(this.broker.newProducer())
    if (!('producerId' in reply)) throw new Error(reply.kind)
    return (sequence, epoch = reply.producerEpoch) => ({
      partition: 0,
      producer: { id: reply.producerId, epoch, sequence },
    })
  }

  open(topic: string, fields: Partial<ProduceRequest> = {}): ProduceSession {
    const session = this.tryOpen(topic, fields)
    if (!(session instanceof ProduceSession)) throw new Error(JSON.stringify(session))
    return session
  }

  produce(
    topic: string,
    records: readonly (TestRecordInput | string)[],
    fields: Partial<ProduceRequest> = {},
  ): ProduceOutcome {
    const session = this.open(topic, fields)
    addRecordsToSession(session, records)
    return this.run(session.finish())
  }

  // Fetching.

  fetch(topic: string, fields: Partial<FetchRequest> = {}): FetchSession {
    const session = this.run(this.broker.openFetch(buildFetchRequest(topic, fields)))
    if (!(session instanceof FetchSession)) throw new Error(JSON.stringify(session))
    return session
  }

  /** Returns all readable records of a topic, grouped by partition. */
  records(topic: string): DecodedTestRecord[][] {
    return this.run(readAll(this.broker, topic))
  }

  values(topic: string): string[] {
    return this.records(topic).flatMap((records) => records.map(({ value }) => value))
  }

  partitionsOf(topic: string): number {
    const route = this.broker.routeOf(topic)
    return route instanceof TopicRoutingTable ? route.replicas.length : 0
  }
}

export function buildProduceRequest(topic: string, fields: Partial<ProduceRequest> = {}): ProduceRequest {
  return {
    topic,
    partition: null,
    acks: 'all',
    timeoutMs: null,
    streaming: false,
    expectOffset: null,
    producer: null,
    idempotency: null,
    mayCreate: () => true,
    ...fields,
  }
}

export function buildFetchRequest(topic: string, fields: Partial<FetchRequest> = {}): FetchRequest {
  return { topics: [topic], partition: null, start: { kind: 'earliest' }, until: null, clamp: false, ...fields }
}

/**
 * Adds records to a produce session as the HTTP layer does. The key and value bytes are passed as the source that an
 * idempotent retry must match.
 */
export function addRecordsToSession(session: ProduceSession, records: readonly (TestRecordInput | string)[]): void {
  const spans = new RecordFieldSpans()
  for (const given of records) {
    const record: TestRecordInput = typeof given === 'string' ? { value: given } : given
    spans.clear()
    const key = record.key === undefined ? '' : record.key
    const source = encoder.encode(key + record.value)
    const keyBytes = encoder.encode(key).length
    if (record.key !== undefined) {
      spans.key = source
      spans.keyStart = 0
      spans.keyEnd = keyBytes
    }
    spans.value = source
    spans.valueStart = keyBytes
    spans.valueEnd = source.length
    if (record.isTombstone === true) spans.attributes = RecordAttribute.tombstone
    if (record.tags !== undefined) spans.tags = record.tags
    if (record.ttlMs !== undefined) spans.ttlMs = record.ttlMs
    spans.idempotencyKey = record.idempotencyKey ?? null
    if (record.headers !== undefined) setRecordHeaders(spans, Object.entries(record.headers))
    session.add(spans, source, 0, source.length)
  }
}

/** Builds a hashed idempotency key from any short text, as the HTTP layer does. */
export function buildIdempotencyKey(text: string, bodySeed = 0n): { keyHash: Uint8Array; bodySeed: bigint } {
  return { keyHash: bunCodec.sha256(encoder.encode(text)).slice(0, 16), bodySeed }
}

export function decodeBatchRecords(bytes: Uint8Array, from = 0): DecodedTestRecord[] {
  const records: DecodedTestRecord[] = []
  const reader = new RecordReader()
  for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
    if (!reader.open(bytes, at, bunCodec)) throw new Error('a read gave a bad batch')
    for (let record = reader.next(); record !== null; record = reader.next()) {
      if (record.offset < from) continue
      records.push({
        offset: record.offset,
        key: record.keyStart < 0 ? null : decoder.decode(record.key.subarray(record.keyStart, record.keyEnd)),
        value: decoder.decode(record.value.subarray(record.valueStart, record.valueEnd)),
      })
    }
  }
  return records
}

/** Reads a fetch session to its end and returns the records by partition. Throws if a partition cannot be read. */
export async function drainFetchSession(
  session: FetchSession,
  bytesMax = 1 << 20,
  onBatches?: (bytes: Uint8Array) => void,
): Promise<Map<number, DecodedTestRecord[]>> {
  const read = new Map<number, DecodedTestRecord[]>()
  for (;;) {
    const next = session.next(bytesMax)
    const slice = next instanceof Promise ? await next : next
    if (slice === null && session.isPending) {
      if ((await session.wait(Infinity)) === 'closing') throw new Error('the broker closes')
      continue
    }
    if (slice === null) break
    onBatches?.(slice.bytes)
    const { position } = slice
    const { partition } = position.reader
    const within = decodeBatchRecords(slice.bytes, position.offset).filter(
      ({ offset }) => offset < position.untilOffset,
    )
    read.set(partition, [...(read.get(partition) ?? []), ...within])
    position.offset = slice.nextOffset
  }
  const problem = session.positions.find((position) => position.problem !== null)?.problem
  if (problem !== undefined) throw new Error(JSON.stringify(problem))
  return read
}

async function readAll(broker: Broker, topic: string): Promise<DecodedTestRecord[][]> {
  const session = await broker.openFetch(buildFetchRequest(topic))
  if (!(session instanceof FetchSession)) throw new Error(JSON.stringify(session))
  const read = await drainFetchSession(session)
  return session.positions.map(({ reader: place }) => read.get(place.partition) ?? [])
}
