// Remembers the headers of the large batches that streaming fetches have read. Such a fetch sends only the header, so
// further readers on other brokers need no read of the whole batch.

import { BATCH_HEADER_BYTES } from '../../storage/record/index.ts'
import type { ReadableReplica } from '../replicas/index.ts'

const HEADERS_MAX = 1_024

/** The arguments that decide which batch a read without a skip hint returns. */
export interface BatchRead {
  readonly replica: ReadableReplica
  readonly offset: number
  readonly isUncommitted: boolean
}

export class LargeBatchHeaders {
  /** Oldest first. */
  readonly #entries = new Map<string, { readonly header: Uint8Array; readonly logVersion: symbol }>()

  /** Returns the header if the read would return the same batch again, and otherwise null. */
  find(read: BatchRead): Uint8Array | null {
    const { replica, offset } = read
    const entry = this.#entries.get(keyOf(read))
    if (entry?.logVersion !== replica.logVersion) return null
    return offset >= replica.startOffset && replica.damage === null ? entry.header : null
  }

  /** Returns a copy of the header. `logVersion` is that of the replica when the read began. */
  add(read: BatchRead, logVersion: symbol, batch: Uint8Array): Uint8Array {
    const header = new Uint8Array(batch.subarray(0, BATCH_HEADER_BYTES))
    this.#entries.set(keyOf(read), { header, logVersion })
    if (this.#entries.size > HEADERS_MAX) this.#entries.delete(this.#entries.keys().next().value!)
    return header
  }

  forget(read: BatchRead): void {
    this.#entries.delete(keyOf(read))
  }
}

function keyOf({ replica, offset, isUncommitted }: BatchRead): string {
  return `${replica.topicId} ${replica.partition} ${offset} ${isUncommitted}`
}
