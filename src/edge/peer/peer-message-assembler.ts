// Splits peer messages into frames and reassembles them. The frames of a message are consecutive on their channel. A
// frame is small enough to process without blocking the event loop, but large enough for most replication and
// forwarding messages, because reassembly costs an extra copy.
//
//   u8 subject (255: keepalive)   u8 flags (1: last frame of the message)   payload

import { limits, totalByteLength } from '../../core/foundation/base/index.ts'
import {
  PEER_MESSAGE_BYTES_MAX,
  type PeerMessageSubject,
  PEER_MESSAGE_SUBJECTS,
} from '../../core/foundation/ports/index.ts'

/**
 * Maximum size of a peer frame. It is below the server's WebSocket frame limit, so that the broker can reject an
 * oversized frame itself and report the reason.
 */
export const PEER_FRAME_BYTES_MAX = limits.SOCKET_FRAME_BYTES_MAX - 4 * 1024
/** Maximum frame size for the message types that carry no records. */
const SMALL_FRAME_BYTES_MAX = 256 * 1024
const LARGE_FRAME_SUBJECTS: ReadonlySet<PeerMessageSubject> = new Set(['replication', 'place', 'request', 'subscriber'])
/** Only a large record makes a message exceed this size. It has small frames, so that its receiver sees its progress. */
export const ORDINARY_MESSAGE_BYTES_MAX = 3 << 20
const HEADER_BYTES = 2
const LAST_FRAME_FLAG = 1
const KEEPALIVE_SUBJECT = 255

export const KEEPALIVE_FRAME: Uint8Array = Uint8Array.of(KEEPALIVE_SUBJECT, LAST_FRAME_FLAG)

/** Shared buffer for encoding frames. Reuse is safe because a socket copies each frame before the next is encoded. */
const buffer = new Uint8Array(PEER_FRAME_BYTES_MAX)

/** Yields the frames of a message. Each frame is valid only until the next one is requested. */
export function* encodePeerFrames(subject: PeerMessageSubject, parts: readonly Uint8Array[]): Iterable<Uint8Array> {
  const hasLargeFrames = LARGE_FRAME_SUBJECTS.has(subject) && totalByteLength(parts) <= ORDINARY_MESSAGE_BYTES_MAX
  const bytesMax = hasLargeFrames ? PEER_FRAME_BYTES_MAX : SMALL_FRAME_BYTES_MAX
  let frameLength = HEADER_BYTES
  for (const part of parts) {
    for (let at = 0; at < part.length;) {
      if (frameLength === bytesMax) {
        yield finishFrame(subject, frameLength, 0)
        frameLength = HEADER_BYTES
      }
      // Avoid `subarray` if the entire part fits into the frame. The runtime copies a small array when the first view
      // of it is created.
      const fitsEntirely = at === 0 && frameLength + part.length <= bytesMax
      const taken = fitsEntirely ? part : part.subarray(at, at + bytesMax - frameLength)
      buffer.set(taken, frameLength)
      frameLength += taken.length
      at += taken.length
    }
  }
  yield finishFrame(subject, frameLength, LAST_FRAME_FLAG)
}

function finishFrame(subject: PeerMessageSubject, bytes: number, flags: number): Uint8Array {
  buffer[0] = PEER_MESSAGE_SUBJECTS.indexOf(subject)
  buffer[1] = flags
  return buffer.subarray(0, bytes)
}

export type FrameAssemblyResult =
  | { kind: 'message'; subject: PeerMessageSubject; bytes: Uint8Array }
  /** The frame was a keepalive or did not complete a message. */
  | { kind: 'more' }
  | { kind: 'garbage'; why: string }

const INCOMPLETE: FrameAssemblyResult = { kind: 'more' }

/** Reassembles messages from the frames of one channel, which must be passed in order. */
export class PeerMessageAssembler {
  #subject: number | null = null
  #parts: Uint8Array[] = []
  #bytes = 0

  /** Whether a message has begun and has not ended yet. */
  get isInMessage(): boolean {
    return this.#subject !== null
  }

  /** Whether the message in progress is known to exceed `ORDINARY_MESSAGE_BYTES_MAX`, by its size or its small frames. */
  get isInLargeMessage(): boolean {
    if (this.#subject === null) return false
    if (this.#bytes > ORDINARY_MESSAGE_BYTES_MAX) return true
    const hasSmallFrames = this.#parts[0].length < SMALL_FRAME_BYTES_MAX
    return hasSmallFrames && LARGE_FRAME_SUBJECTS.has(PEER_MESSAGE_SUBJECTS[this.#subject])
  }

  /** Adds a frame. The assembler keeps a reference to its bytes, so the caller must not reuse them. */
  addFrame(frame: Uint8Array): FrameAssemblyResult {
    if (frame.length > PEER_FRAME_BYTES_MAX)
      return invalidFrame(`a frame exceeds the limit of ${PEER_FRAME_BYTES_MAX} bytes`)
    const subject = frame[0]
    const flags = frame[1]
    if (subject === undefined || flags === undefined || flags > LAST_FRAME_FLAG)
      return invalidFrame('the frame header is invalid')
    if (subject === KEEPALIVE_SUBJECT)
      return frame.length === HEADER_BYTES ? INCOMPLETE : invalidFrame('a keepalive frame must be empty')
    if (this.#subject !== null && subject !== this.#subject)
      return invalidFrame('a new message started before the previous one ended')
    const name = PEER_MESSAGE_SUBJECTS[subject]
    if (name === undefined) return invalidFrame(`unknown subject ${subject}: run the same version of naru`)
    this.#subject = subject
    this.#parts.push(frame.subarray(HEADER_BYTES))
    this.#bytes += frame.length - HEADER_BYTES
    if (this.#bytes > PEER_MESSAGE_BYTES_MAX)
      return invalidFrame(`a message exceeds the limit of ${PEER_MESSAGE_BYTES_MAX} bytes`)
    return flags === LAST_FRAME_FLAG ? { kind: 'message', subject: name, bytes: this.#takeMessage() } : INCOMPLETE
  }

  #takeMessage(): Uint8Array {
    const parts = this.#parts
    const bytes = parts.length === 1 ? parts[0] : Buffer.concat(parts, this.#bytes)
    this.#subject = null
    this.#parts = []
    this.#bytes = 0
    return bytes
  }
}

function invalidFrame(why: string): FrameAssemblyResult {
  return { kind: 'garbage', why }
}
