// The face of every replicated machine: metadata now, groups, queues, transactions and schedules later. What it is made of
// is changed by records only, and records come from decisions only, so a machine is the same wherever the same records were
// applied, live, on start-up or on another broker.

export interface Machine<Command, Rec, Reply, View> {
  /** Reads only. The records of one decision become one batch: kept wholly or not at all, the first at `nextOffset`. */
  decide(command: Command, now: number, nextOffset: number): Decision<Rec, Reply, Command>
  /** The only writer. Tells which timers the record sets or clears. */
  apply(record: Rec, offset: number): readonly TimerChange<Command>[]
  /** A picture of the present that later records do not change. */
  view(): View
  /** Records that make the present anew when applied to an empty machine; as of this call, though drawn later. */
  snapshot(): Iterable<Rec>
}

export interface Decision<Rec, Reply, Command = never> {
  readonly records: readonly Rec[]
  readonly reply: Reply
  /** Changed without a record: a session goes on and nothing is written. Set behind those of the records. */
  readonly timers?: readonly TimerChange<Command>[]
  /**
   * The reply does not wait for the records. They are written with the next ones that somebody waits for, or a moment later, so a crash may
   * take them back: it is for what may be forgotten. Where another broker could lead by now, the reply waits as always.
   */
  readonly isLazy?: boolean
}

/**
 * Sets (or sets anew) the timer of that name, or clears it. A timer that fires submits its command like anybody else; it is
 * soft state of the one who leads, full again after a load.
 */
export type TimerChange<Command> =
  | { readonly timer: string; readonly afterMs: number; readonly command: Command }
  | { readonly timer: string; readonly afterMs: null }

export const NO_TIMERS: readonly never[] = []

/**
 * A record as it is kept. In a journal that keeps the latest of each key only, a record says all that is so of its key, and
 * one without a value that nothing is any more; so order between keys carries no meaning.
 */
export interface StoredRecord {
  readonly key: Uint8Array | null
  readonly value: Uint8Array | null
  /** The value is no JSON. Said when it is written, and not known when it is read. */
  readonly isBinary?: true
  /** What is written in its place. None is read so, and none is in a snapshot. */
  readonly run?: StoredRun
}

/** Records without a JSON value that a machine decides and applies as one, since thousands of them are to cost no objects. */
export interface StoredRun {
  readonly count: number
  /** Of keys and values, at most. */
  readonly bytes: number
  each(visit: VisitStored): void
}

/** The key is the beginning of its array, which the next one is written to. */
export type VisitStored = (
  key: Uint8Array,
  keyEnd: number,
  value: Uint8Array,
  valueStart: number,
  valueEnd: number,
) => void

/** How a machine's records are kept: each encoded on its own. */
export interface RecordCodec<Rec> {
  encode(record: Rec): StoredRecord
  /** Throws `UnreadableRecord` for what this version does not know. */
  decode(stored: StoredRecord): Rec
}

export interface ValueCodec<Rec> {
  encode(record: Rec): Uint8Array
  decode(value: Uint8Array): Rec
}

/** For a journal that keeps every record, or a snapshot in their place: nothing has a key. */
export function unkeyed<Rec>(values: ValueCodec<Rec>): RecordCodec<Rec> {
  return {
    encode: (record) => ({ key: null, value: values.encode(record) }),
    decode({ value }) {
      if (value === null) throw new UnreadableRecord('the value is missing')
      return values.decode(value)
    },
  }
}

/** A record that can be read, and refers to what the machine does not have: no decision of any version leads to it. */
export class InapplicableRecord extends Error {
  constructor(why: string) {
    super(why)
  }
}

/**
 * A stored record that the machine cannot read or apply, whatever it threw at it. It is stored, so every later load ends at the same
 * record: the one who runs the machine says so in words, and does not treat it as a fault of the process.
 */
export class StoredRecordFault extends Error {
  /** Null: it is a record of the snapshot. */
  readonly offset: number | null

  constructor(offset: number | null, cause: unknown) {
    const record = offset === null ? 'a record of the snapshot' : `record ${offset}`
    super(`${record} cannot be applied: ${cause instanceof Error ? cause.message : String(cause)}`, { cause })
    this.offset = offset
  }
}

/** A newer version wrote it, or it is not what its checksum promised: going on would be guessing. */
export class UnreadableRecord extends Error {
  constructor(why: string) {
    super(`unreadable record: ${why}`)
  }
}
