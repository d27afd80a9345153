// Records the guarantees that a broker gave its clients across restarts, and checks them against the recovered state.
//
// Records:
// - An acknowledged record exists once, at its acknowledged offset, unless it was trimmed or its topic was deleted.
// - An unacknowledged record exists at most once, and no record exists that was never sent.
// - A record that was sent after the acknowledgement of another record is stored after it.
// - A record that a consumer has read never changes.
//
// Topics:
// - An acknowledged create, alter, add-partitions, trim or delete is durable.
// - An unacknowledged change may or may not take effect, but the state that a restart recovers is final.

import { isInternalName, type TopicId } from '../../../src/core/foundation/base/index.ts'
import type { Broker } from '../../../src/core/broker/index.ts'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import type { PartitionProduceResult } from '../../../src/core/data/contracts/index.ts'
import type { ProduceRequest } from '../../../src/core/data/produce/index.ts'
import type { ClusterImage, TopicConfigPatch, TopicImage } from '../../../src/core/cluster/metadata/index.ts'
import {
  buildFetchRequest,
  type TestRecordInput,
  type DecodedTestRecord,
  drainFetchSession,
} from '../../support/broker-rig.ts'

class PromiseBroken extends Error {
  override readonly name = 'PromiseBroken'
}

export function assertGuarantee(isKept: boolean, what: string): asserts isKept {
  if (!isKept) throw new PromiseBroken(what)
}

/** One record of a produce request. Retries share the same entry. */
export interface LedgerRecord {
  readonly id: string
  readonly topic: string
  readonly key: string | null
  readonly request: number
  readonly index: number
  readonly sentAt: number
  ackedAt: number
  topicId: TopicId | null
  /** The acknowledged offset ranges of the request. The record is in one of them. */
  places: readonly PartitionProduceResult[]
}

export interface OrderedRequestChain {
  readonly request: number
  count: number
}

export interface ExpectedTopicState {
  readonly name: string
  partitions: number
  partitionsAsked: number
  config: TopicConfigPatch
  /** The highest acknowledged trim offset of each partition. */
  trimmedTo: number[]
  trimAsked: number[]
  isGone: boolean
}

/** A delete request that may have taken effect, but only on a topic that its broker knew when the request ended. */
interface UnacknowledgedDeletion {
  readonly name: string
  broker: { readonly image: ClusterImage }
}

const idOf = (value: string): string => value.slice(0, value.indexOf('|'))

export class GuaranteeLedger {
  /** Topics that the ledger skips because a workload-specific checker verifies them. */
  readonly checkedElsewhere = new Set<string>()
  readonly entries = new Map<string, LedgerRecord>()
  readonly #topics = new Map<TopicId, ExpectedTopicState>()
  readonly #namesAsked = new Set<string>()
  readonly #deletions = new Set<UnacknowledgedDeletion>()
  /** Unacknowledged configuration changes, by topic name. */
  readonly #configsAsked = new Map<string, Set<TopicConfigPatch>>()
  /** The highest partition count ever requested, by topic name. */
  readonly #countsAsked = new Map<string, number>()
  /** Ids of the records that consumers have read, keyed by `topic id/partition/offset`. */
  readonly #seen = new Map<string, string>()
  /** The log start offset at the last check, keyed by `topic id/partition`. */
  readonly #starts = new Map<string, number>()
  #moment = 0
  #requests = 0

  get acknowledged(): number {
    let count = 0
    for (const entry of this.entries.values()) if (entry.ackedAt !== Infinity) count++
    return count
  }

  // --- records ---

  /** Starts a sequence of requests whose records must be stored in request order. */
  chain(): OrderedRequestChain {
    return { request: this.#requests++, count: 0 }
  }

  /** Registers new records before they are sent for the first time. */
  request(topic: string, records: readonly TestRecordInput[], chain = this.chain()): LedgerRecord[] {
    const sentAt = this.#moment++
    this.#namesAsked.add(topic)
    return records.map(({ key, value }) => {
      const entry: LedgerRecord = {
        id: idOf(value),
        topic,
        key: key ?? null,
        request: chain.request,
        index: chain.count++,
        sentAt,
        ackedAt: Infinity,
        topicId: null,
        places: [],
      }
      this.entries.set(entry.id, entry)
      return entry
    })
  }

  /** Returns true if a successful response at this `acks` level guarantees durability. */
  isPromised(acks: ProduceRequest['acks']): boolean {
    return acks !== '0'
  }

  kept(entries: readonly LedgerRecord[], topic: TopicImage, places: readonly PartitionProduceResult[]): void {
    this.know(topic)
    const ackedAt = this.#moment++
    let count = 0
    for (const place of places) count += place.lastOffset - place.baseOffset + 1
    assertGuarantee(entries.length === 0 || count > 0, 'records were acknowledged without offsets')
    for (const entry of entries) {
      entry.ackedAt = ackedAt
      entry.topicId = topic.id
      entry.places = places
    }
  }

  /** Records that a consumer has read these committed records, and checks them against earlier reads. */
  saw(topicId: TopicId, partition: number, records: readonly DecodedTestRecord[]): void {
    for (const { offset, value } of records) {
      const place = `${topicId}/${partition}/${offset}`
      const before = this.#seen.get(place)
      assertGuarantee(
        before === undefined || before === idOf(value),
        `the record at ${place} changed from ${before} to ${idOf(value)}`,
      )
      this.#seen.set(place, idOf(value))
    }
  }

  // --- topics ---

  ask(name: string): void {
    this.#namesAsked.add(name)
  }

  /**
   * Registers a configuration change by topic name, because a broker with stale metadata may apply it to a newer topic
   * of that name.
   */
  askConfig(name: string, asked: TopicConfigPatch): void {
    this.#configsAsked.getOrInsertComputed(name, () => new Set()).add(asked)
  }

  altered(topic: TopicImage, asked: TopicConfigPatch): void {
    this.know(topic).config = topic.config
    this.#configsAsked.get(topic.name)?.delete(asked)
  }

  askDelete(topic: TopicImage, broker: Broker): UnacknowledgedDeletion {
    this.know(topic)
    const deletion = { name: topic.name, broker }
    this.#deletions.add(deletion)
    return deletion
  }

  /** Registers the response to a delete request. `deleted` is null after an error. */
  endDelete(deletion: UnacknowledgedDeletion, deleted: TopicImage | null): void {
    deletion.broker = { image: deletion.broker.image }
    if (deleted === null) return
    this.know(deleted).isGone = true
    this.#deletions.delete(deletion)
  }

  /** Registers a request to add partitions. It may apply to any topic with the same name. */
  askPartitions(topic: TopicImage, count: number): void {
    const facts = this.know(topic)
    facts.partitionsAsked = Math.max(facts.partitionsAsked, count)
    this.#countsAsked.set(topic.name, Math.max(this.#countsAsked.get(topic.name) ?? 0, count))
  }

  know(topic: TopicImage): ExpectedTopicState {
    return this.#topics.getOrInsertComputed(topic.id, () => ({
      name: topic.name,
      partitions: topic.partitions.length,
      partitionsAsked: topic.partitions.length,
      config: topic.config,
      trimmedTo: [],
      trimAsked: [],
      isGone: false,
    }))
  }

  factsOf(id: TopicId): ExpectedTopicState {
    const facts = this.#topics.get(id)
    assertGuarantee(facts !== undefined, `unknown topic ${id}`)
    return facts
  }

  /** Returns the client-created topics that this ledger checks. */
  #topicsOf(broker: Broker): TopicImage[] {
    return [...broker.image.topics()].filter(({ name }) => !isInternalName(name) && !this.checkedElsewhere.has(name))
  }

  // --- checks of the recovered state ---

  async check(broker: Broker): Promise<void> {
    this.#checkTopics(broker)
    const found = new Set<string>()
    for (const topic of this.#topicsOf(broker)) await this.#checkRecords(broker, topic, found)
    for (const entry of this.entries.values()) {
      if (entry.ackedAt !== Infinity && !found.has(entry.id)) this.#mayBeGone(entry)
    }
  }

  #checkTopics(broker: Broker): void {
    for (const topic of this.#topicsOf(broker)) {
      const isKnown = this.#topics.has(topic.id)
      assertGuarantee(
        isKnown || this.#namesAsked.has(topic.name),
        `topic ${topic.name} exists, but no client created it`,
      )
      const facts = this.know(topic)
      assertGuarantee(!facts.isGone, `deleted topic ${topic.name} has reappeared`)
      const count = topic.partitions.length
      const most = Math.max(facts.partitionsAsked, this.#countsAsked.get(topic.name) ?? 0)
      assertGuarantee(
        count >= facts.partitions && count <= most,
        `${topic.name} has ${count} partitions, expected ${facts.partitions} to ${most}`,
      )
      this.#checkConfig(topic, facts)
      // The recovered state is committed, so it becomes the new baseline.
      Object.assign(facts, { partitions: count, partitionsAsked: count, config: topic.config })
      this.#configsAsked.delete(topic.name)
    }
    for (const [id, facts] of this.#topics) {
      if (broker.image.topicById(id) !== null) continue
      const isAsked = this.#deletions
        .values()
        .some(
          ({ name, broker: { image } }) => name === facts.name && (image.topicById(id) !== null || image.isDeleted(id)),
        )
      assertGuarantee(isAsked || facts.isGone, `topic ${facts.name} is missing`)
      facts.isGone = true
    }
  }

  /** Checks that each setting has its last acknowledged value or the value of an unacknowledged change. */
  #checkConfig({ name, config }: TopicImage, facts: ExpectedTopicState): void {
    const candidates = [facts.config, ...(this.#configsAsked.get(name) ?? [])]
    for (const key of Object.keys({ ...config, ...facts.config }) as (keyof TopicConfigPatch)[]) {
      const isAsked = candidates.some((one) => Bun.deepEquals(one[key], config[key]))
      assertGuarantee(
        isAsked,
        `${name} has settings ${JSON.stringify(config)}, expected ${JSON.stringify(facts.config)}`,
      )
    }
  }

  async #checkRecords(broker: Broker, topic: TopicImage, found: Set<string>): Promise<void> {
    const session = await broker.openFetch(buildFetchRequest(topic.name))
    // On a full disk the broker may be unable to open the newest topic. That topic cannot contain records.
    if ('kind' in session && session.kind === 'loading') return
    assertGuarantee(session instanceof FetchSession, `${topic.name} cannot be read`)
    const starts = session.positions.map(({ offset }) => offset)
    const read = await drainFetchSession(session).catch((error: unknown) => {
      // Retention continues during the check and may delete records before they are read. Retry in that case.
      const isOvertaken = session.positions.some(({ problem }) => problem?.kind === 'below-start')
      if (isOvertaken && topic.config.retentionBytes !== undefined) return null
      throw error
    })
    session.close()
    if (read === null) return this.#checkRecords(broker, topic, found)
    for (const [i, { reader: place, offset }] of session.positions.entries()) {
      const records = read.get(place.partition) ?? []
      const start = starts[i]
      this.#starts.set(`${topic.id}/${place.partition}`, start)
      assertGuarantee(records.length === offset - start, `${topic.name}/${place.partition} has a gap in its offsets`)
      records.forEach((record, at) =>
        assertGuarantee(record.offset === start + at, `${topic.name} has a gap in its offsets`),
      )
      this.#checkStart(topic, place.partition, start)
      this.#checkPlaces(topic, place.partition, records, found)
      this.#checkOrder(topic, records)
      this.saw(topic.id, place.partition, records)
    }
    const ends = new Map(session.positions.map(({ reader: place, offset }) => [place.partition, offset]))
    for (const place of this.#seen.keys()) {
      const [id, partition, offset] = place.split('/')
      if (id === topic.id)
        assertGuarantee(
          Number(offset) < ends.get(Number(partition))!,
          `the record at ${place} was read earlier and is now missing`,
        )
    }
  }

  #checkStart(topic: TopicImage, partition: number, start: number): void {
    const { trimmedTo, trimAsked, config } = this.factsOf(topic.id)
    assertGuarantee(
      start >= (trimmedTo[partition] ?? 0),
      `${topic.name}/${partition} starts at offset ${start}, below an acknowledged trim`,
    )
    if (config.retentionBytes !== undefined) return
    assertGuarantee(
      start <= (trimAsked[partition] ?? 0),
      `${topic.name}/${partition} starts at offset ${start}, but no client requested that trim`,
    )
  }

  #checkPlaces(topic: TopicImage, partition: number, records: readonly DecodedTestRecord[], found: Set<string>): void {
    for (const { offset, key, value } of records) {
      const id = idOf(value)
      const entry = this.entries.get(id)
      const place = `${topic.name}/${partition}@${offset}`
      assertGuarantee(
        entry !== undefined && entry.topic === topic.name && entry.key === key,
        `record ${id} at ${place} was never sent`,
      )
      assertGuarantee(!found.has(id), `record ${id} has a duplicate at ${place}`)
      found.add(id)
      if (entry.topicId !== topic.id) continue
      const isThere = entry.places.some(
        (result) => result.partition === partition && offset >= result.baseOffset && offset <= result.lastOffset,
      )
      assertGuarantee(isThere, `record ${id} is at ${place}, but was acknowledged at ${JSON.stringify(entry.places)}`)
    }
  }

  /**
   * Checks that no record precedes one that was acknowledged before it was first sent, and that the records of a
   * request keep their order.
   */
  #checkOrder(topic: TopicImage, records: readonly DecodedTestRecord[]): void {
    let latest: LedgerRecord | null = null
    const lastIndex = new Map<number, number>()
    for (const { value } of records) {
      const entry = this.entries.get(idOf(value))!
      // Ignore an acknowledgement from an earlier topic with the same name.
      const ackedAt = entry.topicId === topic.id ? entry.ackedAt : Infinity
      const isLater = latest !== null && latest.sentAt > ackedAt && latest.request !== entry.request
      assertGuarantee(!isLater, `record ${latest?.id} precedes the earlier record ${entry.id} in ${topic.name}`)
      assertGuarantee(
        (lastIndex.get(entry.request) ?? -1) < entry.index,
        `record ${entry.id} is out of order in ${topic.name}`,
      )
      lastIndex.set(entry.request, entry.index)
      if (latest === null || entry.sentAt > latest.sentAt) latest = entry
    }
  }

  #mayBeGone({ id, topicId, places }: LedgerRecord): void {
    const facts = this.factsOf(topicId!)
    if (facts.isGone) return
    const isTrimmed = places.some(
      ({ partition, baseOffset }) => baseOffset < (this.#starts.get(`${topicId}/${partition}`) ?? 0),
    )
    assertGuarantee(isTrimmed, `${id} was acknowledged at ${JSON.stringify(places)} of ${facts.name} and is lost`)
  }
}
