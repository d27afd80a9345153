// Tracks the records that each producer sent and the responses that it received, and checks the stored log against
// them.
//
// A record is identified by (producer, counter) and carries that id in its value. A producer sends its counters in
// order, one request at a time. The rules are:
// - An acknowledged record must be stored once, at the acknowledged position.
// - A record rejected with outcome `none` must not be stored.
// - A record with an unknown outcome may be stored at most once. It may arrive late, so its order is not checked.
//
// A producer that retries with an Idempotency-Key or sequence number ends with every record acknowledged, so its
// records must be stored exactly once.

export interface AckedOffsetRange {
  partition: number
  baseOffset: number
  lastOffset: number
}

const REFUSED: readonly AckedOffsetRange[] = []
const COUNTERS_MAX = 2 ** 32
const VIOLATIONS_SHOWN = 20

export class ProducerLedger {
  /** Number of records sent, which is also the next counter. */
  sent = 0
  readonly parts: { readonly first: number; readonly count: number; readonly accepted: number }[] = []
  readonly #answers: (readonly AckedOffsetRange[] | undefined)[] = []

  constructor(
    readonly id: number,
    readonly kind: string,
    /** True if acknowledged records may be lost when their broker fails, as with `acks=1`. */
    readonly mayLose = false,
  ) {}

  /** Reserves the next `count` counters and returns the first. */
  take(count: number): number {
    const first = this.sent
    this.sent += count
    return first
  }

  acked(first: number, count: number, ranges: readonly AckedOffsetRange[]): void {
    for (let counter = first; counter < first + count; counter++) this.#answers[counter] = ranges
  }

  refused(first: number, count: number): void {
    this.acked(first, count, REFUSED)
  }

  /** Records a partial outcome: the broker stored `accepted` of the `count` records, without identifying which. */
  kept(first: number, count: number, accepted: number): void {
    this.parts.push({ first, count, accepted })
  }

  answerTo(counter: number): readonly AckedOffsetRange[] | undefined {
    return this.#answers[counter]
  }

  get ackedCount(): number {
    let count = 0
    for (const answer of this.#answers) if (answer !== undefined && answer !== REFUSED) count++
    return count
  }
}

/** The records that one reader received from a topic, as record ids indexed by partition and offset. */
export class LogView {
  readonly partitions: number[][]

  constructor(partitionCount: number) {
    this.partitions = Array.from({ length: partitionCount }, () => [])
  }

  /**
   * Returns a copy with only the records below `startOffsets`. A reader that starts at those offsets can then continue
   * the copy.
   */
  upTo(startOffsets: readonly number[]): LogView {
    const view = new LogView(this.partitions.length)
    for (const [partition, start] of startOffsets.entries()) {
      view.partitions[partition].push(...this.partitions[partition].slice(0, start))
    }
    return view
  }

  get recordCount(): number {
    return this.partitions.reduce((sum, records) => sum + records.length, 0)
  }

  /**
   * Adds a record. Throws if `offset` is not the next one, because offsets have no gaps and no reader may receive one
   * twice.
   */
  add(partition: number, offset: number, producer: number, counter: number): void {
    const records = this.partitions[partition]
    if (offset !== records.length) {
      throw new Error(`partition ${partition}: read offset ${offset}, expected ${records.length}`)
    }
    records.push(producer * COUNTERS_MAX + counter)
  }
}

/**
 * Compares the records that a consumer read during the crashes with the stored log, and returns the first mismatch in
 * each partition.
 */
export function findConsumerMismatches(live: LogView, stored: LogView): string[] {
  const differences: string[] = []
  for (const [partition, records] of live.partitions.entries()) {
    const now = stored.partitions[partition]
    const at = records.findIndex((name, offset) => now[offset] !== name)
    if (at >= 0) {
      const was = formatRecordId(records[at])
      const is = at < now.length ? formatRecordId(now[at]) : 'nothing'
      differences.push(`partition ${partition} offset ${at}: a consumer read ${was}, but the log now contains ${is}`)
    }
  }
  return differences
}

/**
 * Checks `view` against the producers' ledgers, and returns descriptions of the first `VIOLATIONS_SHOWN` violations.
 */
export function findLedgerViolations(ledgers: readonly ProducerLedger[], view: LogView): string[] {
  const violations: string[] = []
  const seen = ledgers.map((ledger) => new Uint8Array(ledger.sent))
  for (const [partition, records] of view.partitions.entries()) {
    const last = ledgers.map(() => -1)
    for (const [offset, name] of records.entries()) {
      const producer = Math.floor(name / COUNTERS_MAX)
      const counter = name % COUNTERS_MAX
      const ledger = ledgers[producer]
      const where = `partition ${partition} offset ${offset}, ${formatRecordId(name)} (${ledger?.kind ?? '?'})`
      if (ledger === undefined || counter >= ledger.sent) {
        violations.push(`${where}: was never sent`)
        continue
      }
      if (seen[producer][counter] !== 0) violations.push(`${where}: is stored twice`)
      seen[producer][counter] = 1
      const answer = ledger.answerTo(counter)
      if (answer !== undefined) {
        if (counter <= last[producer]) violations.push(`${where}: comes after ${last[producer]}`)
        last[producer] = counter
      }
      if (answer === REFUSED) violations.push(`${where}: was refused with outcome none`)
      else if (answer !== undefined && !answer.some((range) => covers(range, partition, offset))) {
        violations.push(`${where}: was acknowledged at ${JSON.stringify(answer)}`)
      }
    }
  }
  for (const ledger of ledgers) {
    if (ledger.mayLose) continue
    for (const { first, count, accepted } of ledger.parts) {
      const there = seen[ledger.id].subarray(first, first + count).reduce((sum, one) => sum + one, 0)
      if (there === accepted) continue
      violations.push(
        `${ledger.id}:${first} (${ledger.kind}): ${accepted} of ${count} were reported as stored, but the log contains ${there}`,
      )
    }
    for (let counter = 0; counter < ledger.sent; counter++) {
      const answer = ledger.answerTo(counter)
      if (answer === undefined || answer === REFUSED || seen[ledger.id][counter] !== 0) continue
      violations.push(`LOST ${ledger.id}:${counter} (${ledger.kind}), acknowledged at ${JSON.stringify(answer)}`)
    }
  }
  return violations.length <= VIOLATIONS_SHOWN
    ? violations
    : [...violations.slice(0, VIOLATIONS_SHOWN), `… and ${violations.length - VIOLATIONS_SHOWN} more`]
}

function covers(range: AckedOffsetRange, partition: number, offset: number): boolean {
  return range.partition === partition && range.baseOffset <= offset && offset <= range.lastOffset
}

function formatRecordId(name: number): string {
  return `${Math.floor(name / COUNTERS_MAX)}:${name % COUNTERS_MAX}`
}
