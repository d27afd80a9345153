// Messages as frames, one behind the other on their lane: short enough that reading one never holds the loop. What replicas and places
// send each other mostly fits one frame, for putting several together costs another copy of all the data.
//
//   u8 subject (255: a sign of life)   u8 flags (1: the last of its message)   bytes

import { limits } from '../../core/base/index.ts'
import { PEER_MESSAGE_BYTES_MAX, type PeerSubject, peerSubjects } from '../../core/ports/index.ts'

/** Below what the server takes on any socket, so that a frame that is larger is refused with a reason. */
export const FRAME_BYTES_MAX = limits.SOCKET_FRAME_BYTES_MAX - 4 * 1024
/** Of the subjects that brokers before there were replicas know: they take no more. */
const SMALL_FRAME_BYTES_MAX = 256 * 1024
const LARGE: ReadonlySet<PeerSubject> = new Set(['replication', 'place', 'request'])
const HEADER_BYTES = 2
const LAST = 1
const ALIVE = 255

export const aliveFrame: Uint8Array = Uint8Array.of(ALIVE, LAST)

/** Every frame is put together here: a socket has taken its bytes before the next one is made. */
const buffer = new Uint8Array(FRAME_BYTES_MAX)

/** Each frame is valid until the next one is asked for. */
export function* framesOf(subject: PeerSubject, parts: readonly Uint8Array[]): Iterable<Uint8Array> {
  const bytesMax = LARGE.has(subject) ? FRAME_BYTES_MAX : SMALL_FRAME_BYTES_MAX
  let held = HEADER_BYTES
  for (const part of parts) {
    for (let at = 0; at < part.length;) {
      if (held === bytesMax) {
        yield frameOf(subject, held, 0)
        held = HEADER_BYTES
      }
      // A part that fits is taken as it is: the first view of a small array costs the runtime a copy of it.
      const isWhole = at === 0 && held + part.length <= bytesMax
      const taken = isWhole ? part : part.subarray(at, at + bytesMax - held)
      buffer.set(taken, held)
      held += taken.length
      at += taken.length
    }
  }
  yield frameOf(subject, held, LAST)
}

function frameOf(subject: PeerSubject, bytes: number, flags: number): Uint8Array {
  buffer[0] = peerSubjects.indexOf(subject)
  buffer[1] = flags
  return buffer.subarray(0, bytes)
}

export type Assembled =
  | { kind: 'message'; subject: PeerSubject; bytes: Uint8Array }
  /** Not the end of a message, or none. */
  | { kind: 'more' }
  | { kind: 'garbage'; why: string }

const MORE: Assembled = { kind: 'more' }

/** Of one lane, in order. */
export class Assembly {
  #subject: number | null = null
  #parts: Uint8Array[] = []
  #bytes = 0

  /** The frame's bytes are kept. */
  take(frame: Uint8Array): Assembled {
    if (frame.length > FRAME_BYTES_MAX) return garbage(`a frame exceeds the limit of ${FRAME_BYTES_MAX} bytes`)
    const subject = frame[0]
    const flags = frame[1]
    if (subject === undefined || flags === undefined || flags > LAST) return garbage('the frame header is invalid')
    if (subject === ALIVE) return frame.length === HEADER_BYTES ? MORE : garbage('a keepalive frame must be empty')
    if (this.#subject !== null && subject !== this.#subject)
      return garbage('a new message started before the previous one ended')
    const name = peerSubjects[subject]
    if (name === undefined) return garbage(`unknown subject ${subject}: run the same version of naru`)
    this.#subject = subject
    this.#parts.push(frame.subarray(HEADER_BYTES))
    this.#bytes += frame.length - HEADER_BYTES
    if (this.#bytes > PEER_MESSAGE_BYTES_MAX)
      return garbage(`a message exceeds the limit of ${PEER_MESSAGE_BYTES_MAX} bytes`)
    return flags === LAST ? { kind: 'message', subject: name, bytes: this.#finished() } : MORE
  }

  #finished(): Uint8Array {
    const parts = this.#parts
    const bytes = parts.length === 1 ? parts[0] : Buffer.concat(parts, this.#bytes)
    this.#subject = null
    this.#parts = []
    this.#bytes = 0
    return bytes
  }
}

function garbage(why: string): Assembled {
  return { kind: 'garbage', why }
}
