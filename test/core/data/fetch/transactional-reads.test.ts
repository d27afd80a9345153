// Tests that readers see the same transactional records at the leader and through another broker.

import { describe, expect, test } from 'bun:test'
import { FetchSession } from '../../../../src/core/data/fetch/index.ts'
import type { FetchRequest } from '../../../../src/core/data/contracts/index.ts'
import { fetchOffsetBounds } from '../../../../src/core/services/groups/end-offsets.ts'
import { BatchAttribute, NO_SEQUENCE, createTransactionMarker } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { buildFetchRequest, drainFetchSession } from '../../../support/broker-rig.ts'
import { buildValueBatch, RemotePartitionRig } from '../forwarding/remote-partition-rig.ts'

class TransactionalLogRig {
  readonly rig = new RemotePartitionRig().create('t')

  constructor(readonly isElsewhere: boolean) {}

  append(batch: Uint8Array): void {
    const outcome = this.rig.leader.routes.route(this.rig.topic('t').id)!.replica(0)!.append(batch, null)
    expect(outcome.kind).toBe('appended')
    this.rig.pass(10)
  }

  /** Appends a record in the transaction of `producerId`, or outside any transaction if it is null. */
  write(value: string, producerId: number | null = null): void {
    const { transactional: attributes } = BatchAttribute
    const joined = { attributes, producerEpoch: 0, baseSequence: NO_SEQUENCE }
    this.append(buildValueBatch([value], producerId === null ? {} : { ...joined, producerId }))
  }

  end(producerId: number, isCommitted: boolean): void {
    this.append(createTransactionMarker(bunCodec, { producerId, producerEpoch: 0, isCommitted, atMs: 0 }))
  }

  open(fields: Partial<FetchRequest> = {}): FetchSession {
    const path = this.isElsewhere ? this.rig.fetchPath : this.rig.leader.fetchPath
    const session = this.rig.run(path.open(buildFetchRequest('t', fields)))
    if (!(session instanceof FetchSession)) throw new Error(session.kind)
    return session
  }

  readOn(session: FetchSession): string[] {
    return (this.rig.run(drainFetchSession(session)).get(0) ?? []).map(({ value }) => value)
  }

  values(fields: Partial<FetchRequest> = {}): string[] {
    const session = this.open(fields)
    const values = this.readOn(session)
    session.close()
    return values
  }
}

describe.each([
  ['at the leader', false],
  ['through another broker', true],
])('transactional reads %s', (_, isElsewhere) => {
  test('a reader stops at an open transaction and continues when it commits', () => {
    const log = new TransactionalLogRig(isElsewhere)
    log.write('a')
    log.write('b', 7)
    log.write('c')
    const session = log.open()
    expect(log.readOn(session)).toEqual(['a'])
    const [{ reader: place, offset }] = session.positions
    expect([offset, session.isCaughtUp, session.ready()]).toEqual([1, true, null])
    expect([place.readableEnd(false), place.highWatermark]).toEqual([1, 3])
    expect(log.values({ isUncommitted: true })).toEqual(['a', 'b', 'c'])
    const wake = session.wait(Infinity)
    log.end(7, true)
    expect(log.rig.run(wake)).toBe('advanced')
    expect(log.readOn(session)).toEqual(['b', 'c'])
    expect([session.positions[0].offset, session.isCaughtUp]).toEqual([4, true])
    session.close()
  })

  test('a read-committed fetch skips aborted records and is not woken again by them', () => {
    const log = new TransactionalLogRig(isElsewhere)
    log.write('a')
    const session = log.open({ start: { kind: 'latest' } })
    log.write('b', 7)
    log.end(7, false)
    expect(log.readOn(session)).toEqual([])
    expect([session.positions[0].offset, session.isCaughtUp, session.availableBytes()]).toEqual([3, true, 0])
    let isWoken = false
    void session.wait(Infinity).then(() => (isWoken = true))
    log.rig.pass(1_000)
    expect(isWoken).toBe(false)
    session.close()
    expect(log.values({ isUncommitted: true })).toEqual(['a', 'b'])
  })

  test('a fetch that starts at the latest offset or at the last N records counts only the records visible at its isolation level', () => {
    const log = new TransactionalLogRig(isElsewhere)
    for (const value of ['a', 'b', 'c']) log.write(value)
    log.write('aborted', 7)
    log.end(7, false)
    expect(log.values({ start: { kind: 'last', count: 2 } })).toEqual(['b', 'c'])
    expect(log.values({ start: { kind: 'last', count: 2 }, isUncommitted: true })).toEqual(['c', 'aborted'])
    log.write('open', 8)
    log.write('behind')
    expect(log.open({ start: { kind: 'latest' } }).positions[0].offset).toBe(5)
    // `until: latest` includes every acknowledged record, even those after an open transaction.
    expect(log.open({ until: { kind: 'latest' } }).positions[0].untilOffset).toBe(7)
    expect(log.open({ start: { kind: 'latest' }, isUncommitted: true }).positions[0].offset).toBe(7)
    expect(log.open({ start: { kind: 'time', ms: 9e12 } }).positions[0].offset).toBe(5)
  })

  test('the end offset used for consumer lag excludes transaction markers and aborted records at the end of the log', () => {
    const log = new TransactionalLogRig(isElsewhere)
    log.write('a')
    log.write('b', 7)
    log.end(7, true)
    log.write('c', 8)
    log.end(8, false)
    const path = isElsewhere ? log.rig.fetchPath : log.rig.leader.fetchPath
    const end = log.rig.run(fetchOffsetBounds(path, log.rig.topic('t').id, 0))
    expect(end).toMatchObject({ highWatermark: 5, nextOffset: 5, visibleEnd: 2 })
  })
})
