// What is archived of one partition that this broker leads, as its `Replica` holds it: where the archive begins and ends, and its records.
//
// It is read from the coordinator when the lead begins. Until then nobody knows where the partition begins, so readers of places that are
// not on this broker's disk wait; appends and reads of what is there do not. The archive counts only where it adjoins the log on disk:
// where it was turned off, and retention has gone past its end, older records cannot be reached any more.

import type { Lent, Uses } from '../base/index.ts'
import type { ArchivedLogCommand, ArchivedLogReply } from './machine/commands.ts'
import type { ArchivedName } from './machine/names.ts'
import type { ArchivedPart } from './machine/records.ts'
import type { TopicConfig } from '../cluster/index.ts'
import type { Timers } from '../timers/index.ts'
import type { Lending, CoordinatorRefusal } from '../contracts/index.ts'
import type { PartReader } from './part-reader.ts'
import type { ArchiveTier, Replica } from '../replicas/index.ts'

/** The log on disk, as far as its archive needs to know it. */
export interface LocalLog {
  readonly localStartOffset: number
  readonly leaderEpoch: number
}

/** Settings of a topic; -1: no bound. */
export type ArchiveRetention = Pick<TopicConfig, 'archiveRetentionMs' | 'archiveRetentionBytes'>

export interface ArchivedLogContext {
  readonly timers: Timers
  /** Null: this broker has no storage, and what is archived cannot be read here. */
  readonly parts: PartReader | null
  readonly ask: (command: ArchivedLogCommand) => Promise<ArchivedLogReply | CoordinatorRefusal>
  /** Resolves when it is this one's turn to load, and is told when it has. */
  turn(): Promise<() => void>
}

const AGAIN_MS = 500
/** How long a reader waits until it is known what is archived. */
const KNOWN_MS = 5_000
const UNAVAILABLE = { kind: 'archive-unavailable' } as const

/** Returns the `ArchivedLog` that `Archives` attached to the replica, or null if the partition has no archive. */
export function archivedLogOf({ archive }: Replica): ArchivedLog | null {
  return archive instanceof ArchivedLog ? archive : null
}

export class ArchivedLog implements ArchiveTier {
  readonly name: ArchivedName
  readonly #context: ArchivedLogContext
  readonly #local: LocalLog
  #isKnown = false
  #isEnded = false
  #startOffset = 0
  /** In the order of their offsets, without a gap. */
  #parts: ArchivedPart[] = []
  #loading: Promise<void>

  constructor(name: ArchivedName, local: LocalLog, context: ArchivedLogContext) {
    this.name = name
    this.#local = local
    this.#context = context
    this.#loading = this.#load()
  }

  /** Whether it has been read what is archived. */
  get isKnown(): boolean {
    return this.#isKnown
  }

  get parts(): readonly ArchivedPart[] {
    return this.#parts
  }

  /** All below is archived; 0: nothing is, or it is not known. */
  get endOffset(): number {
    return this.#parts.at(-1)?.nextOffset ?? 0
  }

  /** Where the partition begins, with what is archived of it. */
  get startOffset(): number {
    return this.#adjoins ? this.#startOffset : this.#local.localStartOffset
  }

  /** Whether readers come from the archive to the log on disk, or may do so: it is not known yet. */
  get mayAdjoin(): boolean {
    return !this.#isKnown || this.#adjoins
  }

  get #adjoins(): boolean {
    return this.#parts.length > 0 && this.endOffset >= this.#local.localStartOffset
  }

  /** Resolves to whether it is known what is archived, now or soon. */
  async known(): Promise<boolean> {
    if (this.#isKnown) return true
    const { timers } = this.#context
    await new Promise<void>((resolve) => {
      const timer = timers.at(timers.nowMs() + KNOWN_MS, { expire: resolve })
      void this.#loading.then(() => {
        timers.cancel(timer)
        resolve()
      })
    })
    return this.#isKnown
  }

  /** Something else is archived than this leader thought: it is read anew. */
  reload(): void {
    if (!this.#isKnown) return
    this.#isKnown = false
    this.#loading = this.#load()
  }

  /** The upload of this leader is committed. */
  added(part: ArchivedPart): void {
    if (this.#parts.length === 0) this.#startOffset = Math.max(this.#startOffset, part.baseOffset)
    this.#parts.push(part)
  }

  /** Records below are gone, for every later leader too once this has resolved to true. */
  async raiseStart(startOffset: number): Promise<boolean> {
    if (!(await this.known())) return false
    return startOffset <= this.#startOffset || this.#tellStart(startOffset)
  }

  /**
   * Before a part is added that begins at `baseOffset`. The coordinator begins a log without parts where its upload does, and some of those
   * records may have been trimmed since they were gathered.
   */
  async keepStart(baseOffset: number): Promise<boolean> {
    return this.#startOffset <= baseOffset || this.#tellStart(this.#startOffset)
  }

  /** Also where nothing is archived yet: an upload may be under way. */
  async #tellStart(startOffset: number): Promise<boolean> {
    for (;;) {
      const { leaderEpoch } = this.#local
      const reply = await this.#context.ask({ kind: 'raise-archive', ...this.name, leaderEpoch, startOffset })
      // There is no `__archive` yet.
      if (reply.kind === 'archive-read') break
      if (reply.kind !== 'archive-raised') return false
      if (!reply.isMore) break
    }
    this.#startOffset = Math.max(this.#startOffset, startOffset)
    this.#parts = this.#parts.filter(({ nextOffset }) => nextOffset > startOffset)
    return true
  }

  /** Where the archive begins once what is too old, or too much, has gone. What is on disk too stays. */
  retainedStart(
    { archiveRetentionMs, archiveRetentionBytes }: ArchiveRetention,
    ageMsOf: (stamp: number) => number,
  ): number {
    let bytes = archiveRetentionBytes < 0 ? 0 : this.#parts.reduce((sum, part) => sum + part.bytes, 0)
    let start = this.#startOffset
    for (const part of this.#parts) {
      const isExcess = archiveRetentionBytes >= 0 && bytes - part.bytes >= archiveRetentionBytes
      const isExpired = archiveRetentionMs >= 0 && ageMsOf(part.lastAppendedAt) > archiveRetentionMs
      if (part.nextOffset > this.#local.localStartOffset || !(isExcess || isExpired)) return start
      start = part.nextOffset
      bytes -= part.bytes
    }
    return start
  }

  /** Lends whole batches from the one that holds `from`, which lies below the log on disk. */
  async lend(from: number, bytesMax: number, use: Uses<Uint8Array>): Promise<Lending> {
    if (!(await this.known()) || this.#context.parts === null) return UNAVAILABLE
    const part = this.#partAt(from)
    if (part === null || from < this.startOffset) return { kind: 'below-start', startOffset: this.startOffset }
    const read = await this.#context.parts.read(this.name, part, from, bytesMax)
    // It may have been deleted meanwhile.
    if (read.kind === 'damaged' && from < this.startOffset) {
      return { kind: 'below-start', startOffset: this.startOffset }
    }
    if (read.kind !== 'batches') return read
    use(read.bytes as Lent<Uint8Array>, read.nextOffset)
    return { kind: 'lent' }
  }

  /**
   * Of the first batch appended at or after `ms`, by the log's own time; `local` is what the log on disk says. Null: it is in the archive,
   * or may be, and that does not answer.
   */
  async offsetAtTime(ms: number, local: number): Promise<number | null> {
    if (local > this.#local.localStartOffset) return local
    if (!(await this.known())) return null
    const part = this.#parts.find(({ lastAppendedAt }) => lastAppendedAt >= ms)
    const isHere = part === undefined || part.baseOffset >= this.#local.localStartOffset
    if (isHere || !this.#adjoins) return local
    const found = (await this.#context.parts?.offsetAtTime(this.name, part, ms)) ?? null
    return found === null ? null : Math.max(found, this.startOffset)
  }

  /** Where the last `count` records begin that lie below the log on disk: roughly, by the average of the part. */
  offsetOfLast(count: number): number {
    const { localStartOffset: local } = this.#local
    let left = count
    for (const { baseOffset, nextOffset, records } of this.#parts.toReversed()) {
      if (baseOffset >= local || records === 0) continue
      const end = Math.min(nextOffset, local)
      const held = Math.ceil((records * (end - baseOffset)) / (nextOffset - baseOffset))
      if (held >= left) return Math.max(this.startOffset, end - Math.ceil((left * (end - baseOffset)) / held))
      left -= held
    }
    return this.startOffset
  }

  /** Stored bytes between two offsets, roughly. */
  bytesBetween(from: number, to: number): number {
    let bytes = 0
    for (let at = this.#indexOf(from); at < this.#parts.length && this.#parts[at].baseOffset < to; at++) {
      const { baseOffset, nextOffset, batchesBytes } = this.#parts[at]
      const shared = Math.min(to, nextOffset) - Math.max(from, baseOffset)
      if (shared > 0) bytes += (batchesBytes * shared) / (nextOffset - baseOffset)
    }
    return Math.ceil(bytes)
  }

  /** The lead is over. */
  end(): void {
    this.#isEnded = true
  }

  #partAt(offset: number): ArchivedPart | null {
    const part = this.#parts[this.#indexOf(offset)]
    return part !== undefined && part.baseOffset <= offset ? part : null
  }

  /** Of the first part that ends behind `offset`. */
  #indexOf(offset: number): number {
    let low = 0
    let high = this.#parts.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#parts[middle].nextOffset <= offset) low = middle + 1
      else high = middle
    }
    return low
  }

  async #load(): Promise<void> {
    const { timers } = this.#context
    while (!this.#isEnded && !(await this.#tryLoad())) {
      await new Promise<void>((resolve) => timers.at(timers.nowMs() + AGAIN_MS, { expire: resolve }))
    }
  }

  async #tryLoad(): Promise<boolean> {
    const done = await this.#context.turn()
    try {
      const parts: ArchivedPart[] = []
      for (let from = 0; ; from = parts.at(-1)!.nextOffset) {
        const reply = await this.#context.ask({ kind: 'read-archive', ...this.name, from })
        if (reply.kind !== 'archive-read') return false
        parts.push(...reply.parts)
        if (reply.isMore) continue
        this.#parts = parts
        this.#startOffset = reply.startOffset
        this.#isKnown = true
        return true
      }
    } finally {
      done()
    }
  }
}
