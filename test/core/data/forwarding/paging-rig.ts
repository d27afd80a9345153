// A two-broker rig that reads pages through the requesting broker, and compares them with those of the leader.

import { expect } from 'bun:test'
import { type FetchRequest, lastReadEpoch } from '../../../../src/core/data/contracts/index.ts'
import { FetchSession } from '../../../../src/core/data/fetch/index.ts'
import type { Replica } from '../../../../src/core/data/replicas/index.ts'
import { BatchBuilder, RecordFieldSpans } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { buildFetchRequest, decodeBatchRecords } from '../../../support/broker-rig.ts'
import { RemotePartitionRig } from './remote-partition-rig.ts'

export type Fields = Partial<FetchRequest>

export class PagingRig extends RemotePartitionRig {
  constructor({ seed = 1, memoryBytes = Infinity, config = {} } = {}) {
    super(seed, { topicDefaults: { partitions: 1, replicationFactor: 1, config } }, memoryBytes)
    this.create('t')
  }

  get replica(): Replica {
    return this.leader.routes.route(this.topic('t').id)!.replica(0)!
  }

  /** The open fetches on both brokers, and the memory that they use. */
  get held(): number[] {
    this.pass(100)
    return [this.served.readCount, this.peers.pendingRequestCount, this.reads.usedBytes]
  }

  /** Writes batches whose records all have the same key. */
  write(batches: number, valueBytes = 100, recordsPerBatch = 5): this {
    const fields = { key: Buffer.from('k'), keyStart: 0, keyEnd: 1, value: Buffer.alloc(valueBytes, 'x') }
    const record = Object.assign(new RecordFieldSpans(), fields, { valueEnd: valueBytes })
    for (let i = 0; i < batches; i++) {
      const builder = new BatchBuilder(bunCodec, 1 << 20)
      for (let n = 0; n < recordsPerBatch; n++) builder.add(record, this.clock.now())
      this.replica.append(builder.finish(), null)
    }
    this.pass(10)
    return this
  }

  open(offset: number, fields: Fields = {}, path = this.fetchPath): FetchSession {
    return this.run(this.startOpening(offset, fields, path))
  }

  startOpening(offset: number, fields: Fields = {}, path = this.fetchPath): Promise<FetchSession> {
    const request = buildFetchRequest('t', { start: { kind: 'offset', offset }, isPaged: true, ...fields })
    return path.open(request) as Promise<FetchSession>
  }

  /** Delays each read of a replica. */
  slowDown(replica: Replica, ms: number): void {
    const read = replica.readBorrowed.bind(replica)
    replica.readBorrowed = (...args) => new Promise((resolve) => this.clock.after(ms, () => resolve(read(...args))))
  }

  /** Reads up to `count` records, and returns everything that a response would report. */
  page(from: number, count: number, fields: Fields = {}, path = this.fetchPath): { offset: number; facts: unknown } {
    const session = this.open(from, fields, path)
    if (!(session instanceof FetchSession)) return { offset: from, facts: session }
    const [position] = session.positions
    const offsets: number[] = []
    while (offsets.length < count && !session.isCaughtUp && !session.isComplete) {
      const slice = this.run(Promise.resolve(session.next(2_000)))
      if (slice === null) this.run(session.waitForInFlight(this.clock.monotonic() + 2_000))
      if (slice === null) continue
      const found = decodeBatchRecords(slice.bytes, position.offset).map(({ offset }) => offset)
      offsets.push(...found.filter((offset) => offset < position.untilOffset).slice(0, count - offsets.length))
      position.offset =
        offsets.length === count ? offsets.at(-1)! + 1 : Math.min(slice.nextOffset, position.untilOffset)
    }
    const { offset, problem, reader } = position
    const facts = [
      offsets,
      problem,
      session.takeJumps(),
      reader.startOffset,
      reader.highWatermark,
      lastReadEpoch(position),
    ]
    session.close()
    return { offset, facts }
  }

  /** Compares a page with the leader's, and returns its end. */
  expectSamePage(from: number, count: number, fields: Fields = {}): number {
    const page = this.page(from, count, fields)
    expect(page).toEqual(this.page(from, count, fields, this.leader.fetchPath))
    return page.offset
  }
}
