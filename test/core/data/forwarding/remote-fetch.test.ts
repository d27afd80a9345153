// Tests fetches from a remote leader. A fetch must return each record once and in order despite link failures, and must
// not have more bytes in flight than its credit. Malformed peer messages must be rejected.

import { describe, expect, spyOn, test } from 'bun:test'
import { concatBytes, limits } from '../../../../src/core/foundation/base/index.ts'
import { FetchSession, openFetchOrState } from '../../../../src/core/data/fetch/index.ts'
import { peerDataCodec } from '../../../../src/core/data/forwarding/message-codec.ts'
import { RemoteReadMemory } from '../../../../src/core/data/forwarding/remote-read-memory.ts'
import { readRecordsAtOffsets } from '../../../../src/core/services/redelivery/index.ts'
import { SimRandom } from '../../../sim/random.ts'
import { buildFetchRequest, decodeBatchRecords, drainFetchSession } from '../../../support/broker-rig.ts'
import { buildValueBatch, RemotePartitionRig } from './remote-partition-rig.ts'

const KEPT = { kind: 'kept' }
const OTHER_READER = 1

describe('fetching from a remote leader', () => {
  function opened(rig: RemotePartitionRig, fields: Parameters<typeof buildFetchRequest>[1] = {}): FetchSession {
    const session = rig.run(rig.fetchPath.open(buildFetchRequest('t', fields)))
    if (!(session instanceof FetchSession)) throw new Error(session.kind)
    return session
  }

  function write(rig: RemotePartitionRig, from: number, count: number): void {
    for (let i = from; i < from + count; i++)
      rig.leader.routes
        .route(rig.topic('t').id)!
        .replica(0)!
        .append(buildValueBatch([`v${i}`]), null)
    rig.pass(10)
  }

  test('a remote fetch starts at the requested position and waits for new records', () => {
    const rig = new RemotePartitionRig().create('t')
    write(rig, 0, 5)
    for (const [start, offset] of [
      [{ kind: 'earliest' }, 0],
      [{ kind: 'latest' }, 5],
      [{ kind: 'last', count: 2 }, 3],
      [{ kind: 'offset', offset: 4 }, 4],
    ] as const) {
      const session = opened(rig, { start })
      expect(session.positions[0].offset).toBe(offset)
      session.close()
    }
    const session = opened(rig, { start: { kind: 'latest' } })
    expect([session.isCaughtUp, session.ready()]).toEqual([true, null])
    const wake = session.wait(Infinity)
    rig.clock.after(100, () => write(rig, 5, 1))
    expect(rig.run(wake)).toBe('advanced')
    session.close()
    rig.pass(100)
    expect([rig.served.readCount, rig.peers.pendingRequestCount, rig.reads.usedBytes]).toEqual([0, 0, 0])
  })

  test('a closed session opens no fetch, although a read that was in progress finds that the leader has changed', () => {
    const rig = new RemotePartitionRig().create('t')
    write(rig, 0, 5)
    const session = opened(rig)
    session.close()
    spyOn(session.positions[0].reader, 'removal').mockReturnValue({ kind: 'not-leader' })
    session.host.waiting.wake(session.positions[0].reader.waitList)
    session.ready()
    rig.pass(100)
    expect([rig.reads.fetchCount, rig.reads.usedBytes]).toEqual([0, 0])
  })

  test('a remote fetch waits its whole timeout for a leader that has become slow', () => {
    const rig = new RemotePartitionRig().create('t')
    write(rig, 0, 5)
    opened(rig).close()
    rig.wire.delayMs = () => 900
    expect(opened(rig, { start: { kind: 'latest' } }).positions[0].offset).toBe(5)
  })

  test('a read at an offset times out, although its connection keeps failing and waking it', () => {
    const rig = new RemotePartitionRig().create('t')
    write(rig, 0, 1)
    rig.wire.copies = () => 0
    const bounds = { recordsMax: 1, bytesMax: Infinity, takesExpired: true }
    let result: unknown = 'pending'
    const route = rig.fetchPath.route(rig.topic('t').id)!
    void readRecordsAtOffsets(rig.fetchPath, route, 0, [0], bounds).then((read) => (result = read))
    for (let i = 0; i < 20; i++) {
      rig.pass(500)
      rig.wire.cut()
      rig.wire.heal()
    }
    expect(result).toBeNull()
  })

  test('a read at an offset keeps waiting while its batches are refused for lack of memory', () => {
    const rig = new RemotePartitionRig().create('t')
    write(rig, 0, 1)
    const endMs = rig.clock.monotonic() + 5_000
    using _ = spyOn(RemoteReadMemory.prototype, 'makeRoom').mockImplementation(() => rig.clock.monotonic() > endMs)
    const bounds = { recordsMax: 1, bytesMax: Infinity, takesExpired: true }
    const route = rig.fetchPath.route(rig.topic('t').id)!
    expect(rig.run(readRecordsAtOffsets(rig.fetchPath, route, 0, [0], bounds))?.offsets).toEqual([0])
  })

  test('a fetch without room to read ahead continues after any order of sheds, reads and reconnections', () => {
    using _ = spyOn(RemoteReadMemory.prototype, 'makeRoomAhead').mockReturnValue(false)
    for (let seed = 1; seed <= 200; seed++) {
      const random = new SimRandom(seed, 'steps')
      const rig = new RemotePartitionRig().create('t')
      write(rig, 0, 3)
      rig.wire.delayMs = () => 40
      const session = opened(rig)
      const steps = [
        () => session.positions[0].reader.shed(),
        () => session.ready(),
        () => (rig.wire.cut(), rig.wire.heal()),
        () => rig.pass(random.pick([30, 60, 200])),
      ]
      for (let i = 0; i < 8; i++) random.pick(steps)()
      let count = 0
      void drainFetchSession(session).then((read) => (count = read.get(0)!.length))
      rig.pass(5_000)
      expect(count, `seed ${seed}`).toBe(3)
    }
  })

  test.each(['not-leader', 'loading', 'closing'])(
    'a fetch is reopened if a refusal with %s crosses its seek',
    (kind) => {
      const rig = new RemotePartitionRig().create('t')
      write(rig, 0, 3)
      const session = opened(rig)
      const { reader } = session.positions[0]
      // The leader has ended the fetch, so it ignores the seek.
      rig.wire.copies = () => 0
      reader.shed()
      expect(session.ready()).toBeNull()
      rig.pass(10)
      rig.wire.copies = () => 1
      reader.onResponse({ kind: 'stopped', turn: 0, offset: 3, refusal: { kind } })
      rig.pass(1_000)
      expect(session.ready()).not.toBeNull()
    },
  )

  test('a remote fetch is unanswered from two seconds after its connection fails until the leader responds', () => {
    const rig = new RemotePartitionRig().create('t')
    const [{ reader }] = opened(rig).positions
    rig.pass(5_000)
    rig.wire.cut()
    rig.pass(1_900)
    expect(reader.isUnanswered).toBe(false)
    rig.pass(200)
    expect(reader.isUnanswered).toBe(true)
    rig.wire.heal()
    rig.pass(100)
    expect(reader.isUnanswered).toBe(false)
  })

  test('a remote fetch past the log end is rejected, or with clamp set starts at the log end and reports the changed offset', () => {
    const rig = new RemotePartitionRig().create('t')
    write(rig, 0, 5)
    const asked = buildFetchRequest('t', { start: { kind: 'offset', offset: 9 } })
    expect(rig.run(rig.fetchPath.open(asked))).toMatchObject({
      kind: 'beyond-end',
      offset: 9,
      highWatermark: 5,
    })
    const session = opened(rig, { start: { kind: 'offset', offset: 9 }, clamp: true })
    expect(session.takeJumps()).toMatchObject([{ from: 9, to: 5, refusal: { kind: 'beyond-end' } }])
    rig.pass(100)
    expect([rig.served.readCount, rig.wire.refused]).toEqual([1, []])
  })

  test('a remote fetch reports not-leader after 2 seconds if the leader does not respond', () => {
    const rig = new RemotePartitionRig().create('t')
    rig.wire.delayMs = () => 1e9
    const from = rig.clock.monotonic()
    const session = opened(rig)
    expect(rig.clock.monotonic() - from).toBeWithin(2_000, 2_100)
    expect(session.positions[0].problem).toMatchObject({ kind: 'not-leader' })
    session.close()
    expect(rig.peers.pendingRequestCount).toBe(0)
  })

  describe.each([
    ['to open', false],
    ['for records', true],
  ])('a remote fetch that waits %s', (_, isOpen) => {
    /** Returns the error of a fetch whose request is never served, and the seconds until that error. */
    function waitInVain(disturb: (rig: RemotePartitionRig) => void): [string, number] {
      const rig = new RemotePartitionRig().create('t')
      write(rig, 0, 3)
      const carry = rig.peers.onMessage.bind(rig.peers)
      rig.peers.onMessage = (peer, bytes) => {
        const { items } = peerDataCodec.decode(bytes, {})
        const kept = items.filter((one) => one.item.id === OTHER_READER || (isOpen && one.item.kind === 'placed'))
        if (kept.length > 0) carry(peer, concatBytes(peerDataCodec.encode(kept)))
      }
      const fromMs = rig.clock.monotonic()
      disturb(rig)
      const session = opened(rig)
      if (isOpen) expect(rig.run(session.waitForInFlight(fromMs + 2_000))).toBe(false)
      const { kind } = session.positions[0].problem!
      expect([session.retryBusy(), session.positions[0].problem === null]).toEqual(
        Array(2).fill(isOpen && kind === 'busy'),
      )
      return [kind, Math.round((rig.clock.monotonic() - fromMs) / 1_000)]
    }

    const range = { turn: 0, fromOffset: 0, nextOffset: 1, untilOffset: null, startOffset: 0, highWatermark: 1 }
    const item = { kind: 'batches', id: OTHER_READER, ...range }

    function sendToOtherReader(rig: RemotePartitionRig, seconds: number, bytes: number): void {
      const message = concatBytes(peerDataCodec.encode([{ item, bytes: new Uint8Array(bytes) }]))
      for (let s = 0; s < seconds; s++) rig.clock.after(500 + 1_000 * s, () => rig.wire.inject(1, 2, message))
    }

    test('waits behind the records of other readers, and then reports busy', () => {
      expect(waitInVain((rig) => sendToOtherReader(rig, 60, 500_000))).toEqual(['busy', isOpen ? 17 : 16])
    })

    test('reports not-leader soon after a leader with a backlog falls silent', () => {
      expect(waitInVain((rig) => sendToOtherReader(rig, 3, 500_000))).toEqual(['not-leader', 6])
    })

    test('waits behind the records that its own broker sends to the leader', () => {
      const result = waitInVain((rig) => {
        rig.clock.after(500, () => rig.peers.send(1, item, new Uint8Array(500_000)))
      })
      expect(result).toEqual(['not-leader', 4])
    })

    test('does not take small messages for a backlog', () => {
      expect(waitInVain((rig) => sendToOtherReader(rig, 60, 100))).toEqual(['not-leader', 2])
    })

    test('does not blame the leader for a pause of its own broker', () => {
      const result = waitInVain(({ clock }) => {
        clock.after(100, () => clock.stall())
        clock.world.after(3_000, () => clock.goOn())
      })
      expect(result).toEqual(['not-leader', 5])
    })
  })

  test.each([
    [true, 3_000, 'open'],
    [true, 1e9, 'not-leader'],
    [false, 3_000, 'not-leader'],
  ])('a read of the state (stream: %p) from a leader that pauses for %d ms is %s', (isStanding, pauseMs, expected) => {
    const rig = new RemotePartitionRig().create('t')
    const endMs = rig.clock.monotonic() + pauseMs
    rig.wire.delayMs = () => Math.max(1, endMs - rig.clock.monotonic())
    const keys = { routeOf: () => Promise.resolve({ topic: rig.topic('t') }) }
    const source = { keys, openFetch: (request) => rig.fetchPath.open(request) }
    const start = { kind: 'cursor', entries: [], state: { partition: 0, since: null } }
    const result = rig.run(openFetchOrState(source, buildFetchRequest('t', { start, isStanding }), { keys: null }))
    expect(result instanceof FetchSession ? 'open' : result.kind).toBe(expected)
  })

  test.each([
    // A starting broker has peer connections before it serves fetches.
    ['is reopened if the open request is lost while the link stays up', 0, 1],
    ['opens even if the leader responds slowly', 1, 3_000],
  ])('a streaming fetch from a leader on another broker %s', (_, copies, delayMs) => {
    const rig = new RemotePartitionRig().create('t')
    write(rig, 0, 3)
    rig.wire.copies = () => copies
    rig.wire.delayMs = () => delayMs
    rig.clock.after(500, () => (rig.wire.copies = () => 1))
    const session = opened(rig, { isStanding: true })
    const deadlineMs = rig.clock.monotonic() + 20_000
    if (session.ready() === null) expect(rig.run(session.wait(deadlineMs))).toBe('advanced')
    rig.pass(20_000)
    expect(session.ready()).not.toBeNull()
    expect(rig.served.readCount).toBe(1)
    session.close()
    rig.pass(20_000)
    expect([rig.served.readCount, rig.peers.pendingRequestCount]).toEqual([0, 0])
  })

  test('a fetch that a starting leader has dropped is reopened although the link has a lasting backlog', () => {
    const rig = new RemotePartitionRig().create('t')
    write(rig, 0, 3)
    rig.wire.copies = () => 0
    rig.clock.after(500, () => (rig.wire.copies = () => 1))
    rig.peers.isBacklogged = () => true
    const fromMs = rig.clock.monotonic()
    expect(opened(rig).positions[0].problem).toBeNull()
    expect(rig.clock.monotonic() - fromMs).toBeLessThan(2_000)
  })

  test('a fetch is not reopened while it waits behind the backlog of a leader that has responded before', () => {
    const rig = new RemotePartitionRig().create('t')
    write(rig, 0, 3)
    opened(rig).close()
    rig.wire.delayMs = () => 10_000
    rig.peers.isBacklogged = () => true
    const session = opened(rig, { isStanding: true })
    rig.pass(5_000)
    expect(session.ready()).not.toBeNull()
  })

  test.each([
    ['has no leader', 'not-leader'],
    ['does not know its end', 'loading'],
  ])('a backlog does not prolong the wait for a partition that %s', (_, kind) => {
    const rig = new RemotePartitionRig().create('t')
    write(rig, 0, 3)
    const carry = rig.peers.onMessage.bind(rig.peers)
    rig.peers.onMessage = (peer, bytes) => {
      const placed = peerDataCodec.decode(bytes, {}).items.filter((one) => one.item.kind === 'placed')
      for (const { item } of placed) item.isEndUnknown = kind === 'loading'
      if (placed.length > 0) carry(peer, concatBytes(peerDataCodec.encode(placed)))
    }
    const session = opened(rig)
    if (kind === 'not-leader') {
      rig.leaderId = null
      rig.wire.cut()
      rig.wire.heal()
    }
    rig.peers.isBacklogged = () => true
    expect(session.ready()).toBeNull()
    const fromMs = rig.clock.monotonic()
    expect(rig.run(session.waitForInFlight(fromMs + 2_000))).toBe(false)
    expect([session.positions[0].problem?.kind, rig.clock.monotonic() - fromMs < 2_100]).toEqual([kind, true])
  })

  test('a remote fetch continues without delay after batches that are larger than its flow-control window', () => {
    const rig = new RemotePartitionRig().create('t')
    const partition = rig.leader.routes.route(rig.topic('t').id)!.replica(0)!
    for (let i = 0; i < 4; i++) partition.append(buildValueBatch(['x'.repeat(900_000)]), null)
    rig.pass(10)
    const session = opened(rig)
    const deadlineMs = rig.clock.monotonic() + 1_000
    while (session.positions[0].offset < 4) {
      const slice = rig.run(Promise.resolve(session.next(limits.FETCH_BYTES_MAX)))
      if (slice === null) expect(rig.run(session.wait(deadlineMs))).toBe('advanced')
      else slice.position.offset = slice.nextOffset
    }
    session.close()
    expect(rig.wire.refused).toEqual([])
  })

  test.each([500, 50_000])(
    'a fetch for a small page receives little at first, and more as it reads %d-byte records',
    (size) => {
      const rig = new RemotePartitionRig().create('t')
      const partition = rig.leader.routes.route(rig.topic('t').id)!.replica(0)!
      const count = 1_000_000 / size
      for (let i = 0; i < count; i++) partition.append(buildValueBatch(['x'.repeat(size)]), null)
      rig.pass(10)
      const session = opened(rig, { expectedRecords: 10 })
      const roundBytes: number[] = []
      for (let round = 0; round < 12; round++) {
        rig.pass(100)
        let bytes = 0
        for (let position = session.ready(); position !== null; position = session.ready()) {
          void position.reader.readBorrowed(position.offset, Infinity, (batches, nextOffset): undefined => {
            bytes += batches.length
            position.offset = nextOffset
          })
        }
        roundBytes.push(bytes)
      }
      expect(session.positions[0].offset).toBe(count)
      expect(roundBytes[0]).toBeLessThan(5_000 + size)
      expect(Math.max(...roundBytes)).toBeLessThan(limits.PLACE_CREDIT_BYTES_MAX + 2 * size)
      session.close()
      expect([rig.reads.usedBytes, rig.wire.refused]).toEqual([0, []])
    },
  )

  test('a copy of a remote fetch session made with fork() keeps reading after the original session is closed', () => {
    const rig = new RemotePartitionRig().create('t')
    write(rig, 0, 3)
    const first = opened(rig)
    rig.pass(10)
    const second = first.fork([1])
    first.close()
    rig.pass(100)
    const slice = rig.run(Promise.resolve(second.next(limits.FETCH_BYTES_MAX)))
    expect(decodeBatchRecords(slice?.bytes ?? new Uint8Array(0), 1).map(({ value }) => value)).toEqual(['v1', 'v2'])
    second.close()
    expect(rig.reads.usedBytes).toBe(0)
  })

  test('the leader stops sending records at the flow-control limit if the fetching broker does not consume them', () => {
    const rig = new RemotePartitionRig().create('t')
    const session = opened(rig)
    for (let i = 0; i < 40; i++) {
      rig.leader.routes
        .route(rig.topic('t').id)!
        .replica(0)!
        .append(buildValueBatch(['x'.repeat(50_000)]), null)
    }
    rig.pass(1_000)
    const sent = rig.wire.sent.filter(({ from }) => from === 1).reduce((sum, { bytes }) => sum + bytes.length, 0)
    expect(sent).toBeWithin(limits.PLACE_CREDIT_BYTES_MAX / 2, limits.PLACE_CREDIT_BYTES_MAX + 60_000)
    expect(session.availableBytes()).toBeGreaterThan(0)
    session.close()
  })

  test.each(Array.from({ length: 30 }, (_, seed) => seed))(
    'a remote fetch returns each record once and in order across link failures, leader changes and seeks (seed %d)',
    (seed) => {
      const rig = new RemotePartitionRig(seed).create('t')
      const random = new SimRandom(seed, 'read')
      rig.wire.delayMs = () => random.unit() * 20
      let written = 0
      const session = opened(rig)
      const position = session.positions[0]
      const seen: string[] = []
      /** The next expected offset. A seek moves it back, so that records are read again. */
      let expected = 0
      for (let step = 0; step < 150; step++) {
        const dice = random.unit()
        if (dice < 0.3) {
          const count = 1 + Math.floor(random.unit() * 20)
          write(rig, written, count)
          written += count
        } else if (dice < 0.36) rig.wire.cut()
        else if (dice < 0.48) rig.wire.heal()
        else if (dice < 0.52) rig.lead(null, 't')
        else if (dice < 0.6) rig.lead(1, 't')
        else if (dice < 0.65 && written > 0) {
          expected = position.offset = Math.floor(random.unit() * position.offset)
        } else {
          const next = session.next(1 + Math.floor(random.unit() * 400))
          const slice = next instanceof Promise ? rig.run(next) : next
          if (slice === null) rig.pass(random.unit() * 30)
          else {
            for (const { offset, value } of decodeBatchRecords(slice.bytes, position.offset)) {
              expect([offset, value]).toEqual([expected, `v${expected}`])
              expected++
              seen.push(value)
            }
            session.advance(position, { nextOffset: slice.nextOffset, corruptUntilOffset: -1 })
          }
        }
      }
      rig.wire.heal()
      rig.lead(1, 't')
      for (let turn = 0; turn < 400 && expected < written; turn++) {
        const next = session.next(100_000)
        const slice = next instanceof Promise ? rig.run(next) : next
        if (slice === null) {
          rig.pass(30)
          continue
        }
        for (const { offset, value } of decodeBatchRecords(slice.bytes, position.offset)) {
          expect([offset, value]).toEqual([expected, `v${expected}`])
          expected++
        }
        session.advance(position, { nextOffset: slice.nextOffset, corruptUntilOffset: -1 })
      }
      expect(expected).toBe(written)
      expect(session.isCaughtUp).toBe(true)
      session.close()
      rig.pass(1_000)
      expect([rig.served.readCount, rig.peers.pendingRequestCount, rig.reads.usedBytes]).toEqual([0, 0, 0])
      expect([rig.failures, rig.wire.refused]).toEqual([[], []])
    },
  )
})

describe('malformed peer messages', () => {
  test('corrupted peer messages are rejected and close the channel, and the leader keeps serving', () => {
    const rig = new RemotePartitionRig().create('t')
    const session = rig.run(rig.fetchPath.open(buildFetchRequest('t')))
    rig.run(rig.pipe('t').append(buildValueBatch(['a']), null))
    if (session instanceof FetchSession) session.close()
    rig.pass(100)
    const good = rig.wire.sent.map(({ from, bytes }) => ({ from, bytes: bytes.slice() }))
    const random = new SimRandom(7, 'hostile')
    let refused = 0
    for (let round = 0; round < 3_000; round++) {
      const { from, bytes } = good[Math.floor(random.unit() * good.length)]
      const bad = bytes.slice(0, random.chance(0.3) ? Math.floor(random.unit() * bytes.length) : bytes.length)
      for (let flips = Math.floor(random.unit() * 4); flips > 0 && bad.length > 0; flips--) {
        bad[Math.floor(random.unit() * bad.length)] ^= 1 << Math.floor(random.unit() * 8)
      }
      const before = rig.wire.refused.length
      rig.wire.inject(from, 3 - from, bad)
      refused += rig.wire.refused.length - before
      rig.wire.heal()
    }
    rig.pass(20_000)
    expect(refused).toBeGreaterThan(1_000)
    expect(rig.failures).toEqual([])
    // Messages that were replayed intact act as duplicate deliveries. A pipe that has ended accepts no more batches.
    expect(new Set(rig.stored('t'))).toEqual(new Set(['a']))
    expect(rig.run(rig.pipe('t').append(buildValueBatch(['b']), null))).toMatchObject(KEPT)
  })

  test.each([
    ['a batch that was corrupted in transit', 'append', (bytes: Uint8Array) => (bytes[bytes.length - 1] ^= 1)],
    ['two batches', 'append', null],
  ])('the leader rejects an append item with %s', (_, __, change) => {
    const rig = new RemotePartitionRig().create('t')
    const batch = buildValueBatch(['a'])
    const payload = change === null ? new Uint8Array([...batch, ...buildValueBatch(['b'])]) : batch
    change?.(payload)
    const place = { topicId: rig.topic('t').id, partition: 0 }
    const item = {
      kind: 'append',
      id: 1,
      ...place,
      acks: 'all',
      timeoutMs: 100,
      expectOffset: null,
      pipe: null,
    } as const
    rig.wire.inject(2, 1, concatBytes(peerDataCodec.encode([{ item, bytes: payload }])))
    expect(rig.wire.refused).toHaveLength(1)
    rig.wire.heal()
    expect(rig.stored('t')).toEqual([])
  })

  test.each([
    {
      kind: 'open',
      id: 1,
      topicId: 'x',
      partition: 0,
      start: { kind: 'earliest' },
      until: null,
      clamp: false,
      creditBytes: 1,
    },
    { kind: 'grant', id: 1, bytes: limits.PLACE_CREDIT_BYTES_MAX + 1 },
    { kind: 'grant', id: -1, bytes: 1 },
    { kind: 'seek', id: 1, offset: 2 ** 60, creditBytes: 1, turn: 0 },
    { kind: 'refused', id: 1, refusal: { kind: 'made-up' } },
    { kind: 'refused', id: 1, refusal: { kind: 'sequence-gap' } },
    { kind: 'kept', id: 1 },
    { kind: '__proto__' },
    { kind: 'end', id: 1, payload: 5 },
    'text',
  ])('a broker-to-broker message that contains the invalid item %j is decoded as malformed', (item) => {
    const head = new TextEncoder().encode(JSON.stringify([item]))
    const bytes = new Uint8Array(4 + head.length)
    new DataView(bytes.buffer).setUint32(0, head.length, true)
    bytes.set(head, 4)
    expect(peerDataCodec.decode(bytes)).toMatchObject({ kind: 'malformed' })
  })
})
