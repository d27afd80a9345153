// Tests the outcome of batches forwarded to a remote leader when links break, the leader rejects them or no response
// arrives.

import { describe, expect, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import type { PartitionAppendResult } from '../../../../src/core/data/contracts/partition-access.ts'
import { peerDataCodec } from '../../../../src/core/data/forwarding/message-codec.ts'
import { markBatchTransactional, createTransactionMarker } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { buildValueBatch, RemotePartitionRig } from './remote-partition-rig.ts'

const KEPT = { kind: 'kept' }

describe('forwarding batches to a remote leader', () => {
  test('stores forwarded batches in order and returns their offsets', () => {
    const rig = new RemotePartitionRig().create('t')
    const pipe = rig.pipe('t')
    const offers = ['a', 'b', 'c'].map((value) => pipe.append(buildValueBatch([value]), null))
    expect(rig.run(Promise.all(offers))).toMatchObject(
      [0, 1, 2].map((baseOffset) => ({ ...KEPT, baseOffset, count: 1 })),
    )
    pipe.end()
    expect(rig.stored('t')).toEqual(['a', 'b', 'c'])
    expect(rig.peers.pendingRequestCount).toBe(0)
  })

  test('batches forwarded in consecutive event-loop ticks share one message, and end-of-stream notices are sent with the next batch', () => {
    const rig = new RemotePartitionRig().create('t')
    const post = async (value: string): Promise<void> => {
      const pipe = rig.pipe('t')
      await pipe.append(buildValueBatch([value]), null)
      pipe.end()
    }
    const later = new Promise<void>((resolve) => rig.clock.yieldToEventLoop(() => resolve(post('b'))))
    rig.run(Promise.all([post('a'), later]))
    rig.pass(5)
    rig.run(post('c'))
    rig.pass(100)
    const messages = rig.wire.sent.filter(({ from }) => from === 2).map(({ bytes }) => peerDataCodec.decode(bytes))
    const kinds = messages.map((one) => one.kind === 'items' && one.items.map(({ item }) => item.kind).join())
    expect(kinds).toEqual(['append,append', 'end-pipe,end-pipe,append', 'end-pipe'])
    expect(rig.stored('t')).toEqual(['a', 'b', 'c'])
  })

  test('does not store a forwarded batch that follows a rejected one', () => {
    const rig = new RemotePartitionRig().create('t')
    const pipe = rig.pipe('t')
    const offers = [
      pipe.append(buildValueBatch(['a']), 0),
      pipe.append(buildValueBatch(['b']), 7),
      pipe.append(buildValueBatch(['c']), null),
    ]
    expect(rig.run(Promise.all(offers))).toMatchObject([
      KEPT,
      { kind: 'refused', refusal: { kind: 'offset-mismatch', nextOffset: 1 } },
      { kind: 'refused', refusal: { kind: 'not-leader' } },
    ])
    expect(rig.stored('t')).toEqual(['a'])
  })

  test('does not retry a non-idempotent batch after a link failure, and reports leader-lost', () => {
    for (const afterMs of [0.5, 1.5]) {
      const rig = new RemotePartitionRig().create('t')
      const offer = rig.pipe('t').append(buildValueBatch(['a']), null)
      rig.clock.after(afterMs, () => rig.wire.cut())
      rig.clock.after(20, () => rig.wire.heal())
      expect(rig.run(offer)).toEqual({ kind: 'refused', refusal: { kind: 'leader-lost', topic: 't', partition: 0 } })
      rig.pass(10_000)
      expect(rig.stored('t')).toEqual(afterMs < 1 ? [] : ['a'])
    }
  })

  test('after a connection failure, a broker forwards a transaction marker again, but not a transactional batch without a sequence number', () => {
    const rig = new RemotePartitionRig().create('t')
    const batch = buildValueBatch(['a'])
    markBatchTransactional(batch, bunCodec, 7, 1)
    const marker = createTransactionMarker(bunCodec, { producerId: 7, producerEpoch: 1, isCommitted: true, atMs: 0 })
    const outcomes = [batch, marker].map((bytes) => {
      rig.clock.after(1.5, () => rig.wire.cut())
      rig.clock.after(20, () => rig.wire.heal())
      return rig.run(rig.pipe('t').append(bytes, null)).kind
    })
    expect(outcomes).toEqual(['refused', 'kept'])
    expect(rig.stored('t')).toEqual(['a'])
  })

  test('retries a sequenced batch after a link failure and stores it once', () => {
    for (const afterMs of [0.5, 1.5]) {
      const rig = new RemotePartitionRig().create('t')
      const pipe = rig.pipe('t')
      const { producerId, producerEpoch } = rig.numbered()
      const offers = ['a', 'b', 'c'].map((value, baseSequence) =>
        pipe.append(buildValueBatch([value], { producerId, producerEpoch, baseSequence }), null),
      )
      rig.clock.after(afterMs, () => rig.wire.cut())
      rig.clock.after(200, () => rig.wire.heal())
      expect(rig.run(Promise.all(offers))).toMatchObject([0, 1, 2].map((baseOffset) => ({ ...KEPT, baseOffset })))
      expect(rig.stored('t')).toEqual(['a', 'b', 'c'])
    }
  })

  test('reports leader-lost if a batch may already be stored and its retry is rejected', () => {
    const full = { isLow: { value: true }, freeBytes: { value: 0 }, freeBytesMin: { value: 1 } }
    for (const afterMs of [0.5, 1.5]) {
      const rig = new RemotePartitionRig().create('t')
      const offer = rig.pipe('t').append(buildValueBatch(['a'], { ...rig.numbered(), baseSequence: 0 }), null)
      rig.clock.after(afterMs, () => rig.wire.cut())
      rig.clock.after(20, () => Object.defineProperties(rig.leader.space, full))
      rig.clock.after(30, () => rig.wire.heal())
      expect(rig.run(offer)).toMatchObject({ kind: 'refused', refusal: { kind: 'leader-lost' } })
      expect(rig.stored('t')).toEqual(afterMs < 1 ? [] : ['a'])
    }
  })

  test('waits for a leader, and returns not-leader without storing the batch if none appears in time', () => {
    const rig = new RemotePartitionRig().create('t')
    rig.lead(null, 't')
    const early = rig.pipe('t').append(buildValueBatch(['early']), null)
    rig.clock.after(1_000, () => rig.lead(1, 't'))
    expect(rig.run(early)).toMatchObject(KEPT)
    rig.lead(null, 't')
    const from = rig.clock.monotonic()
    const late = rig.run(rig.pipe('t', { timeoutMs: 1_000 }).append(buildValueBatch(['late']), null))
    expect(late).toMatchObject({ kind: 'refused', refusal: { kind: 'not-leader', leader: null } })
    expect(rig.clock.monotonic() - from).toBeLessThan(1_000)
    rig.lead(1, 't')
    rig.pass(10_000)
    expect(rig.stored('t')).toEqual(['early'])
  })

  test.each([
    [1_000, 750],
    [null, 5_000],
  ])(
    'returns not-leader before the timeout if the leader keeps rejecting a batch (timeoutMs: %p)',
    (timeoutMs, withinMs) => {
      const rig = new RemotePartitionRig().create('t')
      rig.leader.lifecycle.phase = 'closing'
      const pipe = rig.pipe('t', { timeoutMs })
      const told: PartitionAppendResult[] = []
      for (const value of ['a', 'b']) void pipe.append(buildValueBatch([value]), null).then((one) => told.push(one))
      rig.pass(withinMs - 10)
      expect(told).toEqual([])
      rig.pass(20)
      const refused = { kind: 'refused', refusal: { kind: 'not-leader' } }
      expect(told).toMatchObject([refused, refused])
      rig.leader.lifecycle.phase = 'ready'
      expect(rig.stored('t')).toEqual([])
    },
  )

  test('if the leader keeps rejecting a batch that may already be stored, the broker stops retrying and reports leader-lost', () => {
    const rig = new RemotePartitionRig().create('t')
    const batch = buildValueBatch(['a'], { ...rig.numbered(), baseSequence: 0 })
    const told: PartitionAppendResult[] = []
    void rig
      .pipe('t')
      .append(batch, null)
      .then((one) => told.push(one))
    rig.pass(1.5)
    rig.wire.cut()
    rig.leader.lifecycle.phase = 'closing'
    rig.wire.heal()
    rig.pass(16_000)
    expect(told).toMatchObject([{ kind: 'refused', refusal: { kind: 'leader-lost' } }])
    const sentCount = rig.wire.sent.length
    rig.pass(1_000)
    expect(rig.wire.sent).toHaveLength(sentCount)
    rig.leader.lifecycle.phase = 'ready'
    expect(rig.stored('t')).toEqual(['a'])
  })

  test("reports leader-lost at the client's timeout if no response arrives", () => {
    const rig = new RemotePartitionRig().create('t')
    rig.wire.delayMs = () => 1e9
    const from = rig.clock.monotonic()
    const offer = rig.run(rig.pipe('t', { timeoutMs: 2_000 }).append(buildValueBatch(['x']), null))
    expect(offer).toMatchObject({ kind: 'refused', refusal: { kind: 'leader-lost' } })
    expect(rig.clock.monotonic() - from).toBeWithin(2_000, 2_500)
    expect(rig.peers.pendingRequestCount).toBe(0)
  })

  test('stores a batch at most once if the channel delivers it twice', () => {
    const rig = new RemotePartitionRig().create('t')
    rig.wire.copies = () => 2
    const pipe = rig.pipe('t')
    const offers = ['a', 'b'].map((value) => pipe.append(buildValueBatch([value]), null))
    rig.run(Promise.all(offers))
    rig.pass(1_000)
    expect(rig.stored('t')).toEqual(['a', 'b'].slice(0, rig.stored('t').length))
    expect(rig.stored('t').length).toBeGreaterThan(0)
  })

  test('limits the bytes in flight to one leader', () => {
    const rig = new RemotePartitionRig().create('t')
    rig.wire.delayMs = () => 100
    const value = 'x'.repeat(900_000)
    const offers = Array.from({ length: 20 }, () => rig.pipe('t').append(buildValueBatch([value]), null))
    rig.pass(50)
    const underWay = rig.wire.sent.reduce((sum, { bytes }) => sum + bytes.length, 0)
    expect(underWay).toBeLessThan(limits.PLACE_APPEND_BYTES_MAX + 2_000_000)
    expect(new Set(rig.run(Promise.all(offers)).map(({ kind }) => kind))).toEqual(new Set(['kept']))
  })
})
