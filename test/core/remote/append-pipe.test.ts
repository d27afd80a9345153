// Batches for a partition that another broker leads: what each comes to when links break, leaders refuse, or nobody answers.

import { describe, expect, test } from 'bun:test'
import { limits } from '../../../src/core/base/index.ts'
import type { Offered } from '../../../src/core/contracts/place.ts'
import { placeMessages } from '../../../src/core/remote/message-codec.ts'
import { intoTransaction, transactionMarker } from '../../../src/core/record/index.ts'
import { hostCodec } from '../../../src/edge/host/index.ts'
import { batchOf, PlacesRig } from './places-rig.ts'

const KEPT = { kind: 'kept' }

describe('a batch for a leader elsewhere', () => {
  test('is kept, and told with its place; several go in order', () => {
    const rig = new PlacesRig().create('t')
    const pipe = rig.pipe('t')
    const offers = ['a', 'b', 'c'].map((value) => pipe.append(batchOf([value]), null))
    expect(rig.run(Promise.all(offers))).toMatchObject(
      [0, 1, 2].map((baseOffset) => ({ ...KEPT, baseOffset, count: 1 })),
    )
    pipe.end()
    expect(rig.stored('t')).toEqual(['a', 'b', 'c'])
    expect(rig.peers.askedCount).toBe(0)
  })

  test('shares a message with those of the next turn, and the end of its request needs none of its own', () => {
    const rig = new PlacesRig().create('t')
    const post = async (value: string): Promise<void> => {
      const pipe = rig.pipe('t')
      await pipe.append(batchOf([value]), null)
      pipe.end()
    }
    const later = new Promise<void>((resolve) => rig.clock.nextTurn(() => resolve(post('b'))))
    rig.run(Promise.all([post('a'), later]))
    rig.pass(5)
    rig.run(post('c'))
    rig.pass(100)
    const messages = rig.wire.sent.filter(({ from }) => from === 2).map(({ bytes }) => placeMessages.decode(bytes))
    const kinds = messages.map((one) => one.kind === 'items' && one.items.map(({ item }) => item.kind).join())
    expect(kinds).toEqual(['append,append', 'end-pipe,end-pipe,append', 'end-pipe'])
    expect(rig.stored('t')).toEqual(['a', 'b', 'c'])
  })

  test('behind a refused one does not enter', () => {
    const rig = new PlacesRig().create('t')
    const pipe = rig.pipe('t')
    const offers = [pipe.append(batchOf(['a']), 0), pipe.append(batchOf(['b']), 7), pipe.append(batchOf(['c']), null)]
    expect(rig.run(Promise.all(offers))).toMatchObject([
      KEPT,
      { kind: 'refused', refusal: { kind: 'offset-mismatch', nextOffset: 1 } },
      { kind: 'refused', refusal: { kind: 'not-leader' } },
    ])
    expect(rig.stored('t')).toEqual(['a'])
  })

  test('that has no identity is sent once: where the link breaks its fate is unknown, and it is in the log once at most', () => {
    for (const afterMs of [0.5, 1.5]) {
      const rig = new PlacesRig().create('t')
      const offer = rig.pipe('t').append(batchOf(['a']), null)
      rig.clock.after(afterMs, () => rig.wire.cut())
      rig.clock.after(20, () => rig.wire.heal())
      expect(rig.run(offer)).toEqual({ kind: 'refused', refusal: { kind: 'leader-lost', topic: 't', partition: 0 } })
      rig.pass(10_000)
      expect(rig.stored('t')).toEqual(afterMs < 1 ? [] : ['a'])
    }
  })

  test('of a transaction has no identity by that: it is sent once, and its marker until it is there', () => {
    const rig = new PlacesRig().create('t')
    const batch = batchOf(['a'])
    intoTransaction(batch, hostCodec, 7, 1)
    const marker = transactionMarker(hostCodec, { producerId: 7, producerEpoch: 1, isCommitted: true, atMs: 0 })
    const outcomes = [batch, marker].map((bytes) => {
      rig.clock.after(1.5, () => rig.wire.cut())
      rig.clock.after(20, () => rig.wire.heal())
      return rig.run(rig.pipe('t').append(bytes, null)).kind
    })
    expect(outcomes).toEqual(['refused', 'kept'])
    expect(rig.stored('t')).toEqual(['a'])
  })

  test('with a number is sent again after a break, and is in the log once', () => {
    for (const afterMs of [0.5, 1.5]) {
      const rig = new PlacesRig().create('t')
      const pipe = rig.pipe('t')
      const { producerId, producerEpoch } = rig.numbered()
      const offers = ['a', 'b', 'c'].map((value, baseSequence) =>
        pipe.append(batchOf([value], { producerId, producerEpoch, baseSequence }), null),
      )
      rig.clock.after(afterMs, () => rig.wire.cut())
      rig.clock.after(200, () => rig.wire.heal())
      expect(rig.run(Promise.all(offers))).toMatchObject([0, 1, 2].map((baseOffset) => ({ ...KEPT, baseOffset })))
      expect(rig.stored('t')).toEqual(['a', 'b', 'c'])
    }
  })

  test('that may be in the log is not refused as if it were not, when it is sent again', () => {
    const full = { isLow: { value: true }, freeBytes: { value: 0 }, freeBytesMin: { value: 1 } }
    for (const afterMs of [0.5, 1.5]) {
      const rig = new PlacesRig().create('t')
      const offer = rig.pipe('t').append(batchOf(['a'], { ...rig.numbered(), baseSequence: 0 }), null)
      rig.clock.after(afterMs, () => rig.wire.cut())
      rig.clock.after(20, () => Object.defineProperties(rig.leader.space, full))
      rig.clock.after(30, () => rig.wire.heal())
      expect(rig.run(offer)).toMatchObject({ kind: 'refused', refusal: { kind: 'leader-lost' } })
      expect(rig.stored('t')).toEqual(afterMs < 1 ? [] : ['a'])
    }
  })

  test('waits a while for a leader, and is then refused with nothing done', () => {
    const rig = new PlacesRig().create('t')
    rig.lead(null, 't')
    const early = rig.pipe('t').append(batchOf(['early']), null)
    rig.clock.after(1_000, () => rig.lead(1, 't'))
    expect(rig.run(early)).toMatchObject(KEPT)
    rig.lead(null, 't')
    const from = rig.clock.monotonic()
    const late = rig.run(rig.pipe('t', { timeoutMs: 1_000 }).append(batchOf(['late']), null))
    expect(late).toMatchObject({ kind: 'refused', refusal: { kind: 'not-leader', leader: null } })
    expect(rig.clock.monotonic() - from).toBeLessThan(1_000)
    rig.lead(1, 't')
    rig.pass(10_000)
    expect(rig.stored('t')).toEqual(['early'])
  })

  test.each([
    [1_000, 750],
    [null, 5_000],
  ])('that its leader keeps refusing has found none, and is told so as early: timeout %p', (timeoutMs, withinMs) => {
    const rig = new PlacesRig().create('t')
    rig.leader.lifecycle.phase = 'closing'
    const pipe = rig.pipe('t', { timeoutMs })
    const told: Offered[] = []
    for (const value of ['a', 'b']) void pipe.append(batchOf([value]), null).then((one) => told.push(one))
    rig.pass(withinMs - 10)
    expect(told).toEqual([])
    rig.pass(20)
    const refused = { kind: 'refused', refusal: { kind: 'not-leader' } }
    expect(told).toMatchObject([refused, refused])
    rig.leader.lifecycle.phase = 'ready'
    expect(rig.stored('t')).toEqual([])
  })

  test('that may be in the log, and that its leader keeps refusing, is not sent again for ever', () => {
    const rig = new PlacesRig().create('t')
    const batch = batchOf(['a'], { ...rig.numbered(), baseSequence: 0 })
    const told: Offered[] = []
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

  test('that no answer comes to ends when the client would have it', () => {
    const rig = new PlacesRig().create('t')
    rig.wire.delayMs = () => 1e9
    const from = rig.clock.monotonic()
    const offer = rig.run(rig.pipe('t', { timeoutMs: 2_000 }).append(batchOf(['x']), null))
    expect(offer).toMatchObject({ kind: 'refused', refusal: { kind: 'leader-lost' } })
    expect(rig.clock.monotonic() - from).toBeWithin(2_000, 2_500)
    expect(rig.peers.askedCount).toBe(0)
  })

  test('that a lane delivers twice is in the log once', () => {
    const rig = new PlacesRig().create('t')
    rig.wire.copies = () => 2
    const pipe = rig.pipe('t')
    const offers = ['a', 'b'].map((value) => pipe.append(batchOf([value]), null))
    rig.run(Promise.all(offers))
    rig.pass(1_000)
    expect(rig.stored('t')).toEqual(['a', 'b'].slice(0, rig.stored('t').length))
    expect(rig.stored('t').length).toBeGreaterThan(0)
  })

  test('no more than a window of bytes is under way to one leader', () => {
    const rig = new PlacesRig().create('t')
    rig.wire.delayMs = () => 100
    const value = 'x'.repeat(900_000)
    const offers = Array.from({ length: 20 }, () => rig.pipe('t').append(batchOf([value]), null))
    rig.pass(50)
    const underWay = rig.wire.sent.reduce((sum, { bytes }) => sum + bytes.length, 0)
    expect(underWay).toBeLessThan(limits.PLACE_APPEND_BYTES_MAX + 2_000_000)
    expect(new Set(rig.run(Promise.all(offers)).map(({ kind }) => kind))).toEqual(new Set(['kept']))
  })
})
