// Streams the leader's producer state to a follower that resets its log to the leader's start offset. The state is sent
// in parts of at most 64 KiB. Each part is encoded after the previous one has arrived, so a large state uses little
// memory and does not block the event loop.

import type { Codec } from '../../../foundation/ports/index.ts'
import { encodeSnapshot, producerSnapshotSizeBytes, type ProducerStateSnapshot } from './producer-snapshot.ts'

/** One part of the encoded producer state at `startOffset`. `stateBytes` is the size of the entire state. */
export interface ProducerSnapshotChunk {
  readonly startOffset: number
  readonly stateBytes: number
  readonly position: number
  readonly bytes: Uint8Array
}

const NO_BYTES = new Uint8Array(0)

export class ProducerSnapshotStream {
  readonly startOffset: number
  readonly #stateBytes: number
  readonly #chunks: Iterator<Uint8Array>
  #position = 0
  #part = NO_BYTES

  constructor(capture: ProducerStateSnapshot, codec: Codec) {
    this.startOffset = capture.nextOffset
    this.#stateBytes = producerSnapshotSizeBytes(capture)
    this.#chunks = encodeSnapshot(capture, codec)[Symbol.iterator]()
  }

  /**
   * Returns the part at `position`, which must be the current or the next part. Otherwise returns null, and the
   * follower restarts the transfer.
   */
  at(position: number): ProducerSnapshotChunk | null {
    if (position === this.#position + this.#part.length) {
      const next = this.#chunks.next()
      if (next.done === true) return null
      this.#position = position
      this.#part = next.value.slice()
    }
    if (position !== this.#position) return null
    return { startOffset: this.startOffset, stateBytes: this.#stateBytes, position, bytes: this.#part }
  }
}
