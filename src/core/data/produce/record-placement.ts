// Tracks where each record of a request is stored, for a client that sends one id for the request and no key for each
// record. Keys for single records cost a hash, a lookup and an index entry each.

import { KEY_HASH_BYTES } from '../../storage/record/index.ts'
import type { PartitionProduceResult } from '../contracts/index.ts'
import type { PartitionBuffer } from './partition-buffers.ts'
import type { AppendedBatch, RecordPlacement } from './request.ts'

interface Progress {
  /** The index in `RecordPlacement.batches` of the buffer's current batch. */
  batch: number
  /** The number of the buffer's records so far, and the number at which its current batch ends. */
  ordinal: number
  endOrdinal: number
}

export class RecordPlacementTracker {
  /** The buffer of each record, in request order. */
  readonly #buffers: PartitionBuffer[] = []
  readonly #batchesByFirstRecord = new Map<number, PartitionProduceResult>()
  readonly #spreadKey = new Uint8Array(KEY_HASH_BYTES + 4)
  readonly #spreadView = new DataView(this.#spreadKey.buffer)

  constructor(keyHash: Uint8Array) {
    this.#spreadKey.set(keyHash)
  }

  /** Returns bytes that select the partition of a record without a key. They are valid until the next call. */
  spreadKeyOf(index: number): Uint8Array {
    this.#spreadView.setUint32(KEY_HASH_BYTES, index)
    return this.#spreadKey
  }

  add(buffer: PartitionBuffer): void {
    this.#buffers.push(buffer)
  }

  acknowledge(batch: AppendedBatch): void {
    this.#batchesByFirstRecord.set(batch.firstRecord, batch)
  }

  /** Call it once all records are acknowledged. Returns null if a partition has forgotten a batch of an earlier attempt. */
  resolve(): RecordPlacement | null {
    const batches: RecordPlacement['batches'] = []
    const records: number[] = []
    const progressByBuffer = new Map<PartitionBuffer, Progress>()
    for (let index = 0; index < this.#buffers.length; index++) {
      const buffer = this.#buffers[index]
      let progress = progressByBuffer.get(buffer)
      if (progress === undefined) progressByBuffer.set(buffer, (progress = { batch: 0, ordinal: 0, endOrdinal: 0 }))
      if (progress.ordinal === progress.endOrdinal) {
        const { partition } = buffer.writer
        const batch = this.#batchesByFirstRecord.get(index) ?? buffer.attempt?.batchAt(partition, progress.ordinal)
        if (batch === undefined) return null
        progress.batch = batches.push({ partition, baseOffset: batch.baseOffset, appendedAt: batch.appendedAt }) - 1
        progress.endOrdinal += batch.count
      }
      progress.ordinal++
      records.push(progress.batch)
    }
    return { batches, records }
  }
}
