// Joins the records of small produce requests that arrive in one event-loop tick into one batch per partition, so that
// the log and its replicas process one batch instead of many.
//
// The batch is appended just before the tick's write to the log, so joining adds no delay. Each request receives the
// offsets of its own records and waits for its own acknowledgement. The replica appends its open batch before any other
// batch, so offsets are assigned in the same order as without joining.

import type { PartitionAppendResult } from '../contracts/index.ts'
import type { BatchBuilder, BatchCompression } from '../../storage/record/index.ts'
import type { Replica } from '../replicas/index.ts'
import type { GroupCommit } from '../../storage/volume/index.ts'
import type { BatchBuilderPool } from './builder-pool.ts'

/** Approximate maximum size of a joined batch. A reader of one record must read and verify its entire batch. */
const JOINED_BATCH_BYTES_MAX = 16 * 1024

/** A request whose records are part of a joined batch. */
export interface JoinedRequest {
  readonly recordCount: number
  /** Receives the offsets of this request's records, or the error that rejected the batch. */
  onAppended(appended: PartitionAppendResult): void
}

export class BatchJoiner {
  readonly #builders: BatchBuilderPool
  readonly #commits: Pick<GroupCommit, 'beforeNextWrite'>

  constructor(builders: BatchBuilderPool, commits: Pick<GroupCommit, 'beforeNextWrite'>) {
    this.#builders = builders
    this.#commits = commits
  }

  /** Copies `records` into the replica's open batch. If they do not fit, appends that batch and opens another. */
  join(replica: Replica, records: BatchBuilder, compression: BatchCompression, request: JoinedRequest): void {
    const { openBatch } = replica
    const fits = openBatch instanceof JoinedBatch && openBatch.accepts(records, compression)
    if (fits) openBatch.add(records, request)
    else this.#openWith(replica, records, compression, request)
  }

  #openWith(replica: Replica, records: BatchBuilder, compression: BatchCompression, request: JoinedRequest): void {
    replica.openBatch?.append()
    const batch = new JoinedBatch(replica, this.#builders, compression)
    batch.add(records, request)
    replica.openBatch = batch
    this.#commits.beforeNextWrite(() => batch.append())
  }
}

class JoinedBatch {
  readonly #replica: Replica
  readonly #builders: BatchBuilderPool
  readonly #builder: BatchBuilder
  readonly #compression: BatchCompression
  readonly #requests: JoinedRequest[] = []

  constructor(replica: Replica, builders: BatchBuilderPool, compression: BatchCompression) {
    this.#replica = replica
    this.#builders = builders
    this.#builder = builders.take()
    this.#compression = compression
  }

  accepts(records: BatchBuilder, compression: BatchCompression): boolean {
    if (compression !== this.#compression || !this.#builder.hasSameMetadata(records)) return false
    return this.#builder.batchBytes + records.batchBytes <= JOINED_BATCH_BYTES_MAX
  }

  add(records: BatchBuilder, request: JoinedRequest): void {
    this.#builder.addAll(records)
    this.#requests.push(request)
  }

  /** Appends the batch and reports the result to each request. Does nothing if the batch is no longer open. */
  append(): void {
    const replica = this.#replica
    if (replica.openBatch !== this) return
    replica.openBatch = null
    const batch = this.#builder.finish({ compression: this.#compression })
    this.#builders.release(this.#builder)
    const appended = replica.append(batch, null, this.#requests.length)
    if (appended.kind !== 'appended') {
      for (const request of this.#requests) request.onAppended(appended)
      return
    }
    const { appendedAt } = appended
    let { baseOffset } = appended
    for (const request of this.#requests) {
      const count = request.recordCount
      request.onAppended({ kind: 'appended', baseOffset, lastOffset: baseOffset + count - 1, count, appendedAt })
      baseOffset += count
    }
  }
}
