// Joins concurrent job results for one partition into a batch. If one of their keys exists, each is written separately.

import { limits } from '../../foundation/base/index.ts'
import type { KeyWriteResult, ProduceRefusal } from '../../data/contracts/index.ts'
import type { TopicRoutingTable } from '../../data/replicas/index.ts'
import type { KeyPutRequest } from './key-write.ts'

/** Batches stay small, because the first read of a result loads its whole batch. */
const SHARED_BATCH_BYTES_MAX = 16 * 1024
/** The errors that store nothing and may concern only some results of a batch. */
const RETRIED_ALONE: ReadonlySet<string> = new Set(['precondition-failed', 'too-many-keys', 'misplaced-key'])

type PutResult = KeyWriteResult | ProduceRefusal

interface SharedBatch {
  readonly writes: KeyPutRequest[]
  bytes: number
  readonly result: Promise<PutResult>
}

export class JobResultBatcher {
  readonly #write: (writes: readonly KeyPutRequest[]) => Promise<PutResult>
  /** The batches that are sent in the next microtask, by topic and partition. */
  readonly #open = new Map<string, SharedBatch[]>()

  constructor(write: (writes: readonly KeyPutRequest[]) => Promise<PutResult>) {
    this.#write = write
  }

  /** Writes a result if its key is absent. The offsets and the ETag of a success describe the shared batch. */
  put(route: TopicRoutingTable, write: KeyPutRequest): Promise<PutResult> {
    const { writes, result } = this.#join(route, write)
    return result.then((shared) =>
      writes.length > 1 && RETRIED_ALONE.has(shared.kind) ? this.#write([write]) : shared,
    )
  }

  #join(route: TopicRoutingTable, write: KeyPutRequest): SharedBatch {
    const { topic, key, record } = write
    const partition = route.slots.partitionOfKey(key, 0, key.length)
    const batches = this.#open.getOrInsertComputed(topic, () => [])
    // Each tag takes a share of the batch, which can hold only a few distinct ones.
    const bytes =
      key.length + record.payloadBytes + (record.tags.length * SHARED_BATCH_BYTES_MAX) / limits.BATCH_TAGS_MAX
    if (!(partition in batches) || batches[partition].bytes + bytes > SHARED_BATCH_BYTES_MAX) {
      const writes: KeyPutRequest[] = []
      batches[partition] = { writes, bytes: 0, result: Promise.resolve().then(() => this.#send(writes)) }
    }
    batches[partition].writes.push(write)
    batches[partition].bytes += bytes
    return batches[partition]
  }

  #send(writes: readonly KeyPutRequest[]): Promise<PutResult> {
    this.#open.clear()
    return this.#write(writes)
  }
}
