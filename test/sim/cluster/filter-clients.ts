// Compares filtered reads with plain scans, in the topics of every other workload and in one of its own.
//
//   F1  A filtered read returns every matching record that the scans before and after it both return.
//   F2  It returns no record that both scans lack, and reports the gaps of sparse cleaning that both report.

import type { Broker } from '../../../src/core/broker/index.ts'
import type { FetchRequest } from '../../../src/core/data/contracts/index.ts'
import { CleanedGaps } from '../../../src/core/data/fetch/cleaned-gaps.ts'
import { FetchSession, skipHintOf } from '../../../src/core/data/fetch/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { isInternalName } from '../../../src/core/foundation/base/index.ts'
import {
  addRecordsToSession,
  buildFetchRequest,
  buildProduceRequest,
  decodeBatchRecords,
} from '../../support/broker-rig.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'
import { HistoryClients } from './history-clients.ts'
import { StartTimeClients } from './start-time-clients.ts'

const TOPIC = 'rooms'
const READS_MAX = 100
const CLEANED = Symbol('cleaned')

interface PartitionContent {
  /** The topic id and the broker that served the read. Replicas are compacted at different times. */
  readonly source: string
  readonly from: number
  readonly until: number
  readonly keys: ReadonlyMap<number, string | null | typeof CLEANED>
}

export class FilterClients {
  readonly clients: SimBrokerClient[]
  /** The number of records that filtered reads did not have to load. */
  skippedCount = 0
  readonly history: HistoryClients
  readonly startTimes: StartTimeClients
  readonly #random: SimRandom

  constructor(random: SimRandom) {
    this.#random = random
    this.history = new HistoryClients(random)
    this.startTimes = new StartTimeClients(random)
    const reader = { thinkMsMean: 100, step: (site: SimClientContext) => this.#compare(site) }
    this.clients = [{ step: (site) => this.#write(site) }, reader, reader, reader, ...this.history.clients]
    this.clients.push(...this.startTimes.clients)
  }

  async #write({ broker, ledger }: SimClientContext): Promise<void> {
    ledger.checkedElsewhere.add(TOPIC)
    const session = await broker.openProduce(buildProduceRequest(TOPIC))
    if (!(session instanceof ProduceSession)) return
    const keys = Array.from({ length: this.#random.int(1, 3) }, () => `room${this.#random.int(0, 40)}`)
    addRecordsToSession(
      session,
      keys.map((key) => ({ key, tags: [key], value: key })),
    )
    await session.finish()
  }

  async #compare(site: SimClientContext): Promise<void> {
    const random = this.#random
    const topics = [...site.broker.image.topics()].filter(({ name }) => !isInternalName(name))
    if (topics.length === 0) return
    const { name, partitions } = (random.chance(0.3) && site.broker.image.topicNamed(TOPIC)) || random.pick(topics)
    const { partition } = random.pick(partitions)
    const request = buildFetchRequest(name, {
      partition,
      isNearest: random.chance(0.3),
      isUncommitted: random.chance(0.2),
    })
    const before = await this.#read(site.broker, request)
    if (before === null) return
    const key = random.pick(['absent', ...before.keys.values().filter((one) => typeof one === 'string')])
    const terms = new Set([key])
    const filter = name === TOPIC && random.chance(0.5) ? { keys: null, tags: terms } : { keys: terms, tags: null }
    const dispatch = name === TOPIC && random.chance(0.5) ? filter : null
    const filtered = await this.#read(site.broker, { ...request, skipHint: skipHintOf(filter), dispatch })
    const after = await this.#read(site.broker, request)
    if (site.isDead || filtered?.source !== before.source || after?.source !== before.source) return
    const until = Math.min(before.until, filtered.until, after.until)
    for (let offset = Math.max(before.from, filtered.from, after.from); offset < until; offset++) {
      const [scanned, read] = [before.keys.get(offset), filtered.keys.get(offset)]
      if (scanned === read || scanned !== after.keys.get(offset)) continue
      const where = `a read of ${key} at offset ${offset} of ${name}/${partition}`
      assertGuarantee(scanned !== key, `F1: ${where} missed a record`)
      assertGuarantee(read === undefined && scanned !== CLEANED, `F2: ${where} differs from a scan`)
      if (dispatch === null) this.skippedCount++
    }
  }

  async #read(broker: Broker, request: FetchRequest): Promise<PartitionContent | null> {
    const session = await broker.openFetch(request)
    if (!(session instanceof FetchSession)) return null
    const [position] = session.positions
    const { servedBy, startOffset: from } = position.reader
    const keys = new Map<number, string | null | typeof CLEANED>()
    for (let i = 0; i < READS_MAX; i++) {
      const read = await session.next(this.#random.pick([1_000, 20_000]))
      if (read === null) {
        if (session.isPending && (await session.waitForInFlight(broker.monotonicMs() + 500))) continue
        break
      }
      for (const { offset, key } of decodeBatchRecords(read.bytes, position.offset)) keys.set(offset, key)
      for (const [start, end] of CleanedGaps.findIn(read.bytes) ?? [])
        for (let offset = start; offset < end; offset++) keys.set(offset, CLEANED)
      session.advance(position, { nextOffset: read.nextOffset, corruptUntilOffset: -1 })
    }
    session.close()
    if (position.reader.servedBy !== servedBy) return null
    return { source: `${position.topic.id} ${servedBy}`, from, until: position.offset, keys }
  }
}
