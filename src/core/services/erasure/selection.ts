// Decides which records an erasure removes. Searches, replicas and restores all use these tests, so they agree.

import type { ErasureEnd, ErasureOrderDraft, ErasureSelection, OrderInForce } from '../../cluster/metadata/index.ts'
import type { Codec } from '../../foundation/ports/index.ts'
import type { ErasureTest, RecordFieldSpans } from '../../storage/record/index.ts'
import { readUnplacedResultTopic } from '../queues/index.ts'
import {
  type CopyOrigin,
  listCopyOrigins,
  listTrail,
  readResultOrigin,
  type RecordPlace,
  type ResultOrigin,
} from '../redelivery/index.ts'

const FINGERPRINT_BYTES = 16
const BASE64 = { alphabet: 'base64url', omitPadding: true } as const
const encoder = new TextEncoder()

export function createSalt(fill: (bytes: Uint8Array) => void): string {
  const salt = new Uint8Array(FINGERPRINT_BYTES)
  fill(salt)
  return salt.toBase64(BASE64)
}

/** Computes the salted fingerprints of keys. It remembers the last one, because all erasures of a topic share a salt. */
export class Fingerprinter {
  readonly #codec: Codec
  #input: Uint8Array
  #length = -1
  #last = ''

  constructor(codec: Codec, salt: string) {
    this.#codec = codec
    this.#input = Uint8Array.fromBase64(salt, BASE64)
  }

  of(bytes: Uint8Array, start = 0, end = bytes.length): string {
    const length = FINGERPRINT_BYTES + end - start
    if (length > this.#input.length) {
      const grown = new Uint8Array(2 * length)
      grown.set(this.#input)
      this.#input = grown
    }
    const input = this.#input
    let isSame = length === this.#length
    for (let from = start, to = FINGERPRINT_BYTES; from < end; from++, to++) {
      isSame &&= input[to] === bytes[from]
      input[to] = bytes[from]
    }
    this.#length = length
    if (!isSame)
      this.#last = this.#codec.sha256(input.subarray(0, length)).subarray(0, FINGERPRINT_BYTES).toBase64(BASE64)
    return this.#last
  }

  ofText(text: string): string {
    return this.of(encoder.encode(text))
  }

  /** Returns the fingerprint of a record's position, as the headers of its dead letter state it. */
  ofPosition(topic: string, partition: number, offset: number): string {
    return this.ofText(`${topic}/${partition}/${offset}`)
  }

  /** Returns the fingerprint of a job in any queue. The position tells it from another job with the same id. */
  ofJob({ topic, job, partition, offset }: Omit<ResultOrigin, 'keyHash' | 'earlier'>): string {
    return this.ofText(`${topic}/${partition}/${offset}/${job}`)
  }
}

/** Tests records against one erasure, wherever they are stored. */
export class ErasureSelector {
  readonly fingerprints: Fingerprinter
  readonly origins: Set<string>
  readonly selection: ErasureSelection
  readonly #keys: ReadonlySet<string>
  readonly #keyHashes: ReadonlySet<string>
  /** By partition of the source, the offset from which records are newer than the request. */
  readonly #sourceEnds = new Map<number, number>()

  constructor(
    codec: Codec,
    selection: ErasureSelection,
    reused: ErasureOrderDraft['reused'] = [],
    fingerprints = new Fingerprinter(codec, selection.salt),
  ) {
    this.fingerprints = fingerprints
    this.origins = new Set(selection.origins)
    this.selection = selection
    this.#keys = new Set(selection.keys)
    this.#keyHashes = new Set(selection.keyHashes)
    for (const { partition, offset } of [...selection.ends, ...reused])
      this.#sourceEnds.set(partition, Math.min(offset, this.#sourceEnds.get(partition) ?? Infinity))
  }

  hasKey({ key, keyStart, keyEnd }: RecordFieldSpans): boolean {
    return keyStart >= 0 && this.#keys.has(this.fingerprints.of(key, keyStart, keyEnd))
  }

  hasKeyHash({ keyHash }: Pick<ResultOrigin, 'keyHash'>): boolean {
    return keyHash !== null && this.#keyHashes.has(this.fingerprints.ofText(keyHash))
  }

  /**
   * Whether a record is a dead letter or a retry of an erased one. Topics can share their dead-letter and retry topics,
   * so the key alone is not enough. A delayed record has no place.
   */
  isCopy(record: RecordFieldSpans, place?: RecordPlace): boolean {
    return (
      this.hasKey(record) && listCopyOrigins(record).some((one, at) => this.#isErased(one, at === 0, record, place))
    )
  }

  /** Whether a record is the result of an erased record or of its copy. `jobs` identifies those from before level 14. */
  isResult(record: RecordFieldSpans, jobs: ReadonlySet<string> | null, place?: RecordPlace): boolean {
    const origin = readResultOrigin(record)
    if (origin === null || origin.keyHash === null)
      return jobs !== null && jobs.size > 0 && jobs.has(this.identifyOlderResult(record) ?? '')
    // A later record of the source stays even if it has the headers of a copy, and so does its result.
    const links = origin.topic === this.selection.topic ? [origin] : origin.earlier
    return links.some((link, at) => this.hasKeyHash(link) && this.#isErased(link, at === 0, record, place))
  }

  /** Returns the fingerprint that selects a result from before level 14, or null for any other record. */
  identifyOlderResult(record: RecordFieldSpans): string | null {
    const origin = readResultOrigin(record)
    if (origin !== null) return origin.keyHash === null ? this.fingerprints.ofJob(origin) : null
    // The oldest results state no position.
    const isUnplaced = readUnplacedResultTopic(record) === this.selection.topic
    return isUnplaced ? this.fingerprints.of(record.key, record.keyStart, record.keyEnd) : null
  }

  /** Whether a delayed record is the retry of an erased record or of its result. */
  isDelayedCopy(record: RecordFieldSpans): boolean {
    return this.isCopy(record) || this.isResult(record, null)
  }

  /**
   * Whether a copy with one of the keys names an erased record. A record of the source is older than the request if its
   * position says so, or if one of its copies is. Before level 14, the first origin can itself be a copy.
   */
  #isErased(
    { topic, partition, offset }: CopyOrigin,
    isFirst: boolean,
    copy: RecordFieldSpans,
    place: RecordPlace | undefined,
  ): boolean {
    const { topic: source, nextPartition } = this.selection
    if (topic !== source) return isFirst && this.origins.has(this.fingerprints.ofPosition(topic, partition, offset))
    if (offset < (this.#sourceEnds.get(partition) ?? (partition < nextPartition ? Infinity : 0))) return true
    return [place, ...listTrail(copy, source)].some((one) => one !== undefined && this.#existedAtRequest(one))
  }

  #existedAtRequest({ topicId, partition, offset, epoch }: RecordPlace): boolean {
    const ends = this.selection.earlier.find((one) => one.topicId === topicId)?.ends
    const end = ends?.find((one) => one.partition === partition)
    return end !== undefined && isCovered(end, offset, epoch)
  }
}

/** Returns a selection for copies that are known to be older than the request, whatever positions they name. */
export function withAllPositions<Selection extends ErasureSelection>(selection: Selection): Selection {
  return { ...selection, ends: [], nextPartition: Number.MAX_SAFE_INTEGER }
}

/** Returns the test of an order for one partition, or null if the order erases no single records there. */
export function createOrderTest(
  codec: Codec,
  erasure: ErasureSelection,
  { topicId, erases, ends, keys, reused }: ErasureOrderDraft,
  partition: number,
  fingerprints?: Fingerprinter,
): ErasureTest | null {
  if (erases === 'delayed') return null
  // Only a backup can have a partition that was removed before the order. All its records are older than that.
  const wasRemoved =
    erases === 'source' ? partition < erasure.nextPartition : ends.some((one) => one.partition > partition)
  const end =
    ends.find((one) => one.partition === partition) ?? (wasRemoved ? { partition, offset: 0, epoch: Infinity } : null)
  if (end === null) return null
  const selector = new ErasureSelector(codec, erasure, reused, fingerprints)
  const jobs = new Set(keys)
  return (record, epoch) => {
    const { offset } = record
    if (!isCovered(end, offset, epoch)) return false
    if (erases === 'source') return selector.hasKey(record)
    const place = { topicId, partition, offset, epoch }
    if (erases === 'copies') return selector.isCopy(record, place)
    // A tombstone has no origin, so it stays. A key index that is loaded from a snapshot needs it.
    return selector.isResult(record, jobs, place)
  }
}

/** What several orders cover together in one partition. */
export interface CombinedOrders {
  /** The highest serial of the orders. */
  readonly serial: number
  readonly ends: readonly ErasureEnd[]
  /** No record from this offset on is erased. */
  readonly end: number
  /** Null if the orders erase no single records. */
  readonly isErased: ErasureTest | null
}

/** Combines the orders above a serial that cover records of a partition. Returns null if there are none. */
export function combineOrders(
  codec: Codec,
  orders: readonly OrderInForce[],
  partition: number,
  afterSerial: number,
): CombinedOrders | null {
  const due = orders.flatMap(({ erasure, order }) => {
    const end = endIn(order, partition)
    return end === undefined || order.serial <= afterSerial ? [] : { erasure, order, end }
  })
  if (due.length === 0) return null
  const fingerprints = new Map<string, Fingerprinter>()
  const createTest = ({ erasure, order }: OrderInForce): ErasureTest | [] => {
    const shared = fingerprints.getOrInsertComputed(erasure.salt, (salt) => new Fingerprinter(codec, salt))
    return createOrderTest(codec, erasure, order, partition, shared) ?? []
  }
  // Most callers only compare the serial, so the sets of fingerprints are built on first use.
  let tests: ErasureTest[] | undefined
  const isErased: ErasureTest = (record, epoch) =>
    (tests ??= due.flatMap(createTest)).some((test) => test(record, epoch))
  return {
    serial: Math.max(...due.map(({ order }) => order.serial)),
    ends: due.map(({ end }) => end),
    end: Math.max(...due.map(({ end }) => end.offset)),
    isErased: due.every(({ order }) => order.erases === 'delayed') ? null : isErased,
  }
}

/** Returns the end of an order in a partition, unless it covers nothing there. */
export function endIn({ ends }: ErasureOrderDraft, partition: number): ErasureEnd | undefined {
  return ends.find((end) => end.partition === partition && end.offset > 0)
}

export function isCovered(end: ErasureEnd, offset: number, epoch: number): boolean {
  return epoch === end.epoch ? offset < end.offset : epoch < end.epoch
}
