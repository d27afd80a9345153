// A chunk is the data sent to a subscriber in one message: records of one topic as JSON, and the cursor after them. All
// subscribers at the same position share one chunk, and subscriptions with the same name share its frame text. For a
// subscriber that decodes stored batches, a chunk may also contain such batches. Its frame is then binary.

import { assert, writeU32, concatBytes } from '../../../../core/foundation/base/index.ts'
import { FRAME_LENGTH_BYTES } from '../../../../core/storage/record/index.ts'
import { freeUnsharedBytes } from '../../../host/index.ts'
import { freeBuffer } from '../../../wire/index.ts'

const encoder = new TextEncoder()
const CACHED_FRAMES_MAX = 16
/** A chunk holds its cursor by itself, in its frames and twice in its event. */
const CURSOR_COPIES = 5
/** The objects of a cached chunk, and the text around its records. */
const CHUNK_OVERHEAD_BYTES = 1_536
/** A binary frame of at least this size is freed after it is sent, so that the next frame reuses its pages. */
export const FREED_FRAME_BYTES_MIN = 64 * 1024

export interface RecordChunkContent {
  readonly topic: string
  /** Name of the subscription for which `frame` was encoded. */
  readonly sub: string
  /** The JSON message. */
  readonly frame: string
  /**
   * The JSON of a record that exceeds the frame limit. It is sent only as an event, so it is never converted to a string,
   * and `frame` has only its start.
   */
  readonly largeRecord?: Uint8Array | null
  /**
   * The stored batches, grouped into frame sections that each start with a header. Null if all records are in the JSON
   * message. The chunk copies these bytes.
   */
  readonly sections: Uint8Array | null
  /** Size in bytes of the comma-separated records within the frame. */
  readonly recordsBytes: number
  /** Number of records. It is 0 if the filter excluded all records that were read, so that only the cursor advanced. */
  readonly recordCount: number
  readonly cursor: string
  readonly isCaughtUp: boolean
}

export class RecordChunk {
  readonly kind = 'unit'
  /** True if the chunk has been cached, so that any subscription may still send it. */
  isCached = false
  readonly #content: RecordChunkContent
  readonly #tail: string
  /** The binary frame for the subscription `#content.sub`, or null if the chunk has no stored batches. */
  readonly #binaryFrame: Uint8Array | null = null
  #records: string | null = null
  #frames: Map<string, string> | null = null
  #event: Uint8Array | null = null
  #isEventKept = false
  /** Cached copy of this chunk with the opposite value of `isCaughtUp`. */
  #toggledCopy: RecordChunk | null = null

  constructor(content: RecordChunkContent) {
    const { frame, sections } = content
    if (sections === null) {
      this.#content = content
    } else {
      this.#binaryFrame = encodeBinaryFrame(frame, sections)
      this.#content = { ...content, sections: this.#binaryFrame.subarray(-sections.length) }
    }
    this.#tail = recordsFrameSuffix(content.cursor, content.isCaughtUp)
  }

  get topic(): string {
    return this.#content.topic
  }

  get recordCount(): number {
    return this.#content.recordCount
  }

  get cursor(): string {
    return this.#content.cursor
  }

  /** The size of the records in a frame or an event. */
  get payloadBytes(): number {
    return this.#content.recordsBytes + (this.#content.sections?.length ?? 0)
  }

  /** Estimated memory use of the chunk with one frame. */
  get memoryBytes(): number {
    const { recordsBytes, cursor } = this.#content
    return 2 * recordsBytes + CURSOR_COPIES * cursor.length + (this.#binaryFrame?.length ?? 0) + CHUNK_OVERHEAD_BYTES
  }

  get isCaughtUp(): boolean {
    return this.#content.isCaughtUp
  }

  /** Returns a version of this chunk with the given `caughtUp` flag. */
  asCaughtUp(isCaughtUp: boolean): RecordChunk {
    if (isCaughtUp === this.#content.isCaughtUp) return this
    if (this.#toggledCopy === null) {
      const frame = this.#head(this.#content.sub) + this.#recordsText + recordsFrameSuffix(this.cursor, isCaughtUp)
      this.#toggledCopy = new RecordChunk({ ...this.#content, isCaughtUp, frame })
      this.#toggledCopy.isCached = this.isCached
    }
    return this.#toggledCopy
  }

  /** Frees the large buffers, unless the chunk is cached. Call this after the chunk's only recipient has sent it. */
  free(): void {
    const frame = this.#binaryFrame
    if (frame !== null && !this.isCached && frame.length >= FREED_FRAME_BYTES_MIN) freeUnsharedBytes(frame)
    if (!this.isCached && !this.#isEventKept) freeBuffer(this.#event)
    freeBuffer(this.#content.largeRecord)
  }

  /** Returns the WebSocket frame for the subscription named `sub`. */
  frame(sub: string): string | Uint8Array {
    const { sections } = this.#content
    if (sections === null) return this.#textFrame(sub)
    assert(sections.length > 0, 'a chunk was used after it was freed')
    return sub === this.#content.sub ? this.#binaryFrame! : encodeBinaryFrame(this.#textFrame(sub), sections)
  }

  #textFrame(sub: string): string {
    if (sub === this.#content.sub) return this.#content.frame
    const known = this.#frames?.get(sub)
    if (known !== undefined) return known
    const frame = this.#head(sub) + this.#recordsText + this.#tail
    this.#frames ??= new Map()
    if (this.#frames.size < CACHED_FRAMES_MAX) this.#frames.set(sub, frame)
    return frame
  }

  /** Returns the UTF-8 size of one of this chunk's frames. All text outside the records is ASCII. */
  bytesOf(frame: string | Uint8Array): number {
    if (typeof frame !== 'string') return frame.length
    return frame.length - this.#recordsText.length + this.#content.recordsBytes
  }

  /** The chunk encoded as a Server-Sent Event. */
  get event(): Uint8Array {
    if (this.#event !== null) return this.#event
    const head = `id: ${this.cursor}\nevent: records\ndata: {"type":"records","topic":"${this.topic}","records":[`
    const tail = `${this.#tail}\n\n`
    const { largeRecord = null } = this.#content
    this.#event =
      largeRecord === null
        ? encoder.encode(head + this.#recordsText + tail)
        : concatBytes([encoder.encode(head), largeRecord, encoder.encode(tail)])
    freeBuffer(largeRecord)
    return this.#event
  }

  /** Returns `event` for a stream that keeps it. */
  keepEvent(): Uint8Array {
    this.#isEventKept = true
    return this.event
  }

  /** The partition and offset of the first record, parsed from the start of its JSON text. */
  get firstRecordPosition(): { partition: number; offset: number } {
    const match = /^\{"partition":(\d+),"offset":(\d+),/.exec(this.#recordsText)
    assert(match !== null, 'a record tells its partition and offset first')
    return { partition: Number(match[1]), offset: Number(match[2]) }
  }

  #head(sub: string): string {
    return recordsFramePrefix(sub, this.topic)
  }

  /** The JSON text of the records, without the frame's prefix and suffix. */
  get #recordsText(): string {
    const { sub, frame } = this.#content
    this.#records ??= frame.slice(this.#head(sub).length, frame.length - this.#tail.length)
    return this.#records
  }
}

/** Builds a binary frame from a JSON `records` message and the stored batches that follow it. */
function encodeBinaryFrame(message: string, sections: Uint8Array): Uint8Array {
  const messageBytes = Buffer.byteLength(message)
  const frame = Buffer.allocUnsafe(FRAME_LENGTH_BYTES + messageBytes + sections.length)
  writeU32(frame, 0, messageBytes)
  frame.write(message, FRAME_LENGTH_BYTES)
  frame.set(sections, FRAME_LENGTH_BYTES + messageBytes)
  return frame
}

/** Returns the text of a `records` frame up to its first record. The text is ASCII. */
export function recordsFramePrefix(sub: string, topic: string): string {
  return `{"op":"records","sub":${JSON.stringify(sub)},"topic":"${topic}","records":[`
}

export function recordsFrameSuffix(cursor: string, isCaughtUp: boolean): string {
  return `],"cursor":"${cursor}","caughtUp":${isCaughtUp}}`
}
