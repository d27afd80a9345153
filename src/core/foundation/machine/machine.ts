// The interface of every replicated state machine: metadata, groups, queues, transactions and schedules. Only records
// change the state, and only decisions produce records. Applying the same records therefore yields the same state,
// whether live, at startup or on another broker.

export interface StateMachine<Command, Rec, Reply, View> {
  /**
   * Decides a command without changing the state. The resulting records are stored atomically, as one batch that starts
   * at `nextOffset`.
   */
  decide(command: Command, now: number, nextOffset: number): StateMachineDecision<Rec, Reply, Command>
  /** Applies a record and returns the timers that it sets or clears. No other method may change the state. */
  apply(record: Rec, offset: number): readonly TimerChange<Command>[]
  /** Returns an immutable view of the current state. */
  view(): View
  /**
   * Returns records that rebuild the current state in an empty state machine. They reflect the time of this call, even
   * if they are iterated later.
   */
  snapshot(): Iterable<Rec>
}

export interface StateMachineDecision<Rec, Reply, Command = never> {
  readonly records: readonly Rec[]
  readonly reply: Reply
  /**
   * Timer changes that need no record, such as extending a session. They are applied after any timer changes that
   * result from applying the records.
   */
  readonly timers?: readonly TimerChange<Command>[]
  /**
   * If true, the reply does not wait for the records. They are written with the next non-lazy decision or after a short
   * delay, so a crash can lose them. Use it only for changes that are safe to lose. If another broker could have become
   * the leader, the reply waits as usual, unless the value is `always`. That suits only a change that promises nothing to
   * anyone until a later decision commits it.
   */
  readonly isLazy?: boolean | 'always'
}

/**
 * Sets, resets or clears the named timer. When a timer fires, its command is submitted like any other. Timers are soft
 * state of the leader and restart with their full duration after a load, unless they have a `dueAt`. Such a timer fires
 * at that wall-clock time, but never later than `afterMs` from its start, in case the clock was set back.
 */
export type TimerChange<Command> =
  | { readonly timer: string; readonly afterMs: number; readonly dueAt?: number | undefined; readonly command: Command }
  | { readonly timer: string; readonly afterMs: null }

export const NO_TIMERS: readonly never[] = []

/**
 * A state machine record in stored form. In a compacted log, a record holds the complete state of its key and a null
 * value deletes the key, so the order between different keys must not matter.
 */
export interface StoredRecord {
  readonly key: Uint8Array | null
  readonly value: Uint8Array | null
  /** Marks a value that is not JSON. It is set when writing and is not restored when reading. */
  readonly isBinary?: true
  /**
   * If set, this object is only a placeholder, and the records in `run` are written to the log instead. Reads and
   * snapshots never contain such placeholders.
   */
  readonly run?: ConsecutiveStoredRecords
}

/**
 * A sequence of non-JSON records that a state machine handles as one unit. This avoids allocating an object for each of
 * thousands of records.
 */
export interface ConsecutiveStoredRecords {
  readonly count: number
  /** Upper bound on the combined size of the keys and values. */
  readonly bytes: number
  each(visit: ConsecutiveRecordsVisitor): void
}

/** Visits one record of a run. The key is `key[0, keyEnd)`, and its buffer is reused for the next record. */
export type ConsecutiveRecordsVisitor = (
  key: Uint8Array,
  keyEnd: number,
  value: Uint8Array,
  valueStart: number,
  valueEnd: number,
) => void

/** Encodes and decodes the records of a state machine, one at a time. */
export interface RecordCodec<Rec> {
  encode(record: Rec): StoredRecord
  /** Decodes a record. Throws `UnreadableRecordError` if this version does not support it. */
  decode(stored: StoredRecord): Rec
}

export interface ValueCodec<Rec> {
  encode(record: Rec): Uint8Array
  decode(value: Uint8Array): Rec
}

/** Creates a codec for records without keys, for a log that uses snapshots instead of compaction. */
export function createUnkeyedCodec<Rec>(values: ValueCodec<Rec>): RecordCodec<Rec> {
  return {
    encode: (record) => ({ key: null, value: values.encode(record) }),
    decode({ value }) {
      if (value === null) throw new UnreadableRecordError('the value is missing')
      return values.decode(value)
    },
  }
}

/**
 * Thrown if a record can be decoded but refers to state that does not exist. No version of the broker writes such a
 * record.
 */
export class InapplicableRecordError extends Error {
  constructor(why: string) {
    super(why)
  }
}

/**
 * Wraps any error from decoding or applying a stored record. Every later load would fail at the same record, so the
 * state machine's owner reports the error instead of crashing the process.
 */
export class RecordReplayError extends Error {
  /** The record's offset, or null if it is part of the snapshot. */
  readonly offset: number | null

  constructor(offset: number | null, cause: unknown) {
    const record = offset === null ? 'a record of the snapshot' : `record ${offset}`
    super(`${record} cannot be applied: ${cause instanceof Error ? cause.message : String(cause)}`, { cause })
    this.offset = offset
  }
}

/**
 * Thrown if a record was written by a newer version or is malformed despite its checksum, so it cannot be interpreted
 * safely.
 */
export class UnreadableRecordError extends Error {
  constructor(why: string) {
    super(`unreadable record: ${why}`)
  }
}
