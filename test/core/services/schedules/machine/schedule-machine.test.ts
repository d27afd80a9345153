// Tests the schedule state machine without a broker. Decided records pass through the codec and are stored and applied
// immediately.

import { expect, test } from 'bun:test'
import { limits, type TopicId } from '../../../../../src/core/foundation/base/index.ts'
import type { StoredRecord } from '../../../../../src/core/foundation/machine/index.ts'
import { RecordFieldSpans } from '../../../../../src/core/storage/record/index.ts'
import {
  decodeScheduledRecord,
  type ScheduleCommand,
  ScheduleMachine,
  type ScheduleRecord,
  scheduleRecordCodec,
  type ScheduleReply,
  ScheduledRecordWriter,
  decodeScheduledRecordMetadata,
} from '../../../../../src/core/services/schedules/index.ts'
import { bunCodec } from '../../../../../src/edge/host/index.ts'
import { fc } from '../../../../fast-check.ts'

const TOPIC = 'o'.repeat(20) as TopicId
const NOW = 1_800_000_000_000
const HOUR_MS = 3_600_000
const text = new TextEncoder()

class ScheduleMachineRig {
  machine = new ScheduleMachine(NOW)
  readonly log: StoredRecord[] = []
  nowMs = NOW

  ask(command: ScheduleCommand): ScheduleReply {
    const { records, reply } = this.machine.decide(command, this.nowMs, this.log.length)
    for (const record of records) {
      const stored = scheduleRecordCodec.encode(record)
      this.machine.apply(record, this.log.length)
      if (stored.run === undefined) {
        expect(scheduleRecordCodec.decode(stored)).toEqual(record)
        this.log.push(stored)
      }
      stored.run?.each((key, keyEnd, value, valueStart, valueEnd) => {
        this.log.push({ key: key.slice(0, keyEnd), value: value.slice(valueStart, valueEnd) })
      })
    }
    return reply
  }

  schedule(ids: readonly (string | null)[], deliverAt = NOW + HOUR_MS): ScheduleReply {
    const writer = new ScheduledRecordWriter(bunCodec, { scheduledAt: this.nowMs, topicId: TOPIC, partition: null })
    for (const id of ids) {
      const record = new RecordFieldSpans()
      record.value = text.encode(id ?? 'none')
      record.valueEnd = record.value.length
      writer.add(record, id, deliverAt)
    }
    return this.ask({ kind: 'schedule', topicId: TOPIC, parts: writer.written.parts })
  }

  handOver(places: readonly number[], partition = 0): ScheduleReply {
    return this.ask({ kind: 'hand-over', topicId: TOPIC, partition, places, freshProducerId: 7 })
  }

  /**
   * Builds a state machine from the compacted log, which has only the latest record of each key at its original offset.
   */
  reload(lossEpoch = 0): ScheduleMachine {
    const latest = new Map(this.log.map(({ key }, offset) => [String(key), offset]))
    const machine = new ScheduleMachine(this.nowMs, lossEpoch)
    for (const [offset, stored] of this.log.entries()) {
      if (latest.get(String(stored.key)) === offset) machine.apply(scheduleRecordCodec.decode(stored), offset)
    }
    return machine
  }

  /** Builds a state machine from a snapshot and the log records from `nextOffset` onwards. */
  restore(snapshot: Iterable<ScheduleRecord>, nextOffset: number): ScheduleMachine {
    const machine = new ScheduleMachine(this.nowMs)
    for (const record of snapshot) machine.apply(scheduleRecordCodec.decode(scheduleRecordCodec.encode(record)), 0)
    for (const [offset, stored] of this.log.entries()) {
      if (offset >= nextOffset) machine.apply(scheduleRecordCodec.decode(stored), offset)
    }
    return machine
  }

  /** Removes the due entries from the timing wheel and returns the offsets that are still waiting. */
  takeDue(machine: ScheduleMachine, untilMs: number): number[] {
    const taken = machine.topic(TOPIC)?.due.take(untilMs, Infinity).places ?? []
    return taken.filter((place) => machine.isWaiting(place))
  }

  /** Returns the state of a machine in a form that can be compared for equality. */
  stateOf(machine: ScheduleMachine): unknown {
    const topic = machine.topic(TOPIC)
    const places = [...this.log.keys()]
    return {
      waiting: places.filter((place) => machine.isWaiting(place)),
      ended: places.map((place) => machine.outcomeAt(place)).filter((ended) => ended !== null),
      ids: [...(topic?.ids.capture() ?? [])].sort(([a], [b]) => (a < b ? -1 : 1)),
      targets: [...(topic?.targets ?? [])].sort(([a], [b]) => a - b),
    }
  }
}

test('stores a scheduled record unchanged and adds a naru-scheduled-at header', () => {
  const fields = { topicId: TOPIC, scheduledAt: NOW, partition: 3 }
  const writer = new ScheduledRecordWriter(bunCodec, fields)
  const record = new RecordFieldSpans()
  Object.assign(record, { key: text.encode('key'), keyStart: 0, keyEnd: 3, tags: ['a', 'ß'], timestamp: NOW - 5 })
  Object.assign(record, { value: text.encode('xvalue'), valueStart: 1, valueEnd: 6 })
  writer.add(record, 'a.b', NOW + 9)
  const value = writer.written.parts[0].stored(0)
  expect(decodeScheduledRecordMetadata(value)).toEqual({ ...fields, deliverAt: NOW + 9, id: 'a.b' })
  const read = new RecordFieldSpans()
  decodeScheduledRecord(value, read)
  const textOf = (bytes: Uint8Array, start: number, end: number): string =>
    new TextDecoder().decode(bytes.subarray(start, end))
  expect(textOf(read.key, read.keyStart, read.keyEnd)).toBe('key')
  expect(textOf(read.value, read.valueStart, read.valueEnd)).toBe('value')
  expect(textOf(read.headers, read.headersStart, read.headersEnd)).toContain('naru-scheduled-at')
  expect([read.tags, read.timestamp, read.headerCount]).toEqual([['a', 'ß'], NOW - 5, 1])
})

test('a data loss frees only the ids of the delivered records that it may have discarded', () => {
  const rig = new ScheduleMachineRig()
  const losses = [{ epoch: 5, offset: 0, lostFrom: 0 }]
  rig.machine = new ScheduleMachine(NOW, 0, () => losses)
  const ids = ['kept', 'doubtful', 'lost', 'unknown']
  rig.schedule([...ids, 'cancelled'])
  rig.ask({ kind: 'cancel', topicId: TOPIC, id: 'cancelled', place: 0 })
  rig.handOver([0, 1, 2, 3])
  const batch = { topicId: TOPIC, partition: 0, producerEpoch: 1, sequence: 0, lossEpoch: 5 }
  rig.ask({ kind: 'handed-over', ...batch, ids, offsets: [40, 41, 42, null] })
  const freeIds = () => [...ids, 'cancelled'].filter((id) => rig.schedule([id]).kind === 'scheduled')
  expect(freeIds()).toEqual([])
  losses.push({ epoch: 6, offset: 42, lostFrom: 41 })
  expect(freeIds()).toEqual(['doubtful', 'lost', 'unknown'])
  for (const loaded of [rig.reload(), rig.restore(rig.machine.snapshot(), rig.log.length)])
    expect(rig.stateOf(loaded)).toEqual(rig.stateOf(rig.machine))
})

test('scheduling a record with an existing id replaces the waiting record, but is rejected if that record is being delivered, delivered or cancelled', () => {
  const rig = new ScheduleMachineRig()
  expect(rig.schedule(['a', 'b', 'c', 'a'])).toEqual({ kind: 'scheduled', firstPlace: 0, hasReplaced: false })
  expect([0, 1, 2, 3].map((place) => rig.machine.isWaiting(place))).toEqual([false, true, true, true])
  const [b, c] = [1, 2]
  expect(rig.handOver([b]).kind).toBe('handing-over')
  expect(rig.schedule(['new', 'b'])).toMatchObject({ kind: 'scheduled-ended', id: 'b', ended: null })
  expect(rig.ask({ kind: 'cancel', topicId: TOPIC, id: 'b', place: 0 }).kind).toBe('scheduled-ended')
  const number = { producerEpoch: 1, sequence: 0 }
  rig.ask({ kind: 'handed-over', topicId: TOPIC, partition: 0, ...number, ids: ['b'], offsets: [40] })
  expect(rig.schedule(['b'])).toMatchObject({ kind: 'scheduled-ended', ended: { partition: 0, offset: 40 } })
  for (let i = 0; i < 2; i++)
    expect(rig.ask({ kind: 'cancel', topicId: TOPIC, id: 'c', place: 0 }).kind).toBe('cancelled')
  expect(rig.schedule(['c'])).toMatchObject({ kind: 'scheduled-ended', ended: { isCancelled: true } })
  expect(rig.machine.isWaiting(c)).toBe(false)
  rig.nowMs += 25 * HOUR_MS
  rig.ask({ kind: 'forget' })
  expect(rig.schedule(['b', 'c']).kind).toBe('scheduled')
})

test('if more than SCHEDULED_ENDED_MAX outcomes of scheduled records are stored, the oldest is evicted', () => {
  const rig = new ScheduleMachineRig()
  const ended = { kind: 'ended', topicId: TOPIC, endedAt: NOW, isCancelled: false, partition: 0, offset: 0 } as const
  for (let i = 0; i < limits.SCHEDULED_ENDED_MAX; i++) rig.machine.apply({ ...ended, place: i, id: `id${i}` }, i)
  rig.log.length = limits.SCHEDULED_ENDED_MAX
  rig.schedule(['a'])
  expect(rig.schedule(['id0']).kind).toBe('scheduled-ended')
  expect(rig.ask({ kind: 'cancel', topicId: TOPIC, id: 'a', place: 0 }).kind).toBe('cancelled')
  expect(['id0', 'id1', 'a'].map((id) => rig.schedule([id]).kind)).toEqual([
    'scheduled',
    'scheduled-ended',
    'scheduled-ended',
  ])
})

test('allows reusing the id of a scheduled record that was dropped', () => {
  const rig = new ScheduleMachineRig()
  rig.schedule(['a'])
  expect(rig.schedule(['a'])).toMatchObject({ firstPlace: 1, hasReplaced: true })
  rig.ask({ kind: 'drop', topicId: TOPIC, places: [1] })
  expect(rig.ask({ kind: 'cancel', topicId: TOPIC, id: 'a', place: 0 }).kind).toBe('unknown-scheduled')
  expect(rig.schedule(['a'])).toMatchObject({ kind: 'scheduled', hasReplaced: false })
})

const op = fc.record({
  kind: fc.constantFrom(
    'schedule',
    'cancel',
    'bind',
    'bind',
    'mark',
    'mark',
    'renumber',
    'take-back',
    'pass',
    'capture',
    'take',
  ),
  pick: fc.nat({ max: 7 }),
  partition: fc.nat({ max: 1 }),
})

test('under random commands, each scheduled record is in at most one delivery batch, batch sequences have no gaps, and compaction preserves the state', async () => {
  await fc.assert(
    fc.property(fc.array(op, { maxLength: 120 }), (ops) => {
      const rig = new ScheduleMachineRig()
      const delivered = new Set<number>()
      const next = new Map<number, { producerEpoch: number; sequence: number }>()
      let snapshot = rig.machine.snapshot()
      let nextOffset = 0
      for (const { kind, pick, partition } of ops) {
        const { machine } = rig
        const target = machine.topic(TOPIC)?.targets.get(partition)
        const waiting = [...rig.log.keys()].filter((place) => machine.isWaiting(place))
        if (kind === 'schedule') rig.schedule([pick < 4 ? null : `id${pick}`, null])
        else if (kind === 'cancel') {
          const place = waiting[pick]
          const id = place === undefined ? 'id7' : decodeScheduledRecordMetadata(rig.log[place].value!).id
          rig.ask({ kind, topicId: TOPIC, id, place: place ?? 0 })
        } else if (kind === 'pass') {
          rig.nowMs += pick * HOUR_MS
          rig.ask({ kind: 'forget' })
        } else if (kind === 'bind') {
          const reply = rig.handOver(waiting.slice(0, pick), partition)
          if (reply.kind !== 'handing-over') continue
          const { producerEpoch, sequence, places } = reply.target
          expect({ producerEpoch, sequence }).toEqual(next.get(partition) ?? { producerEpoch: 1, sequence: 0 })
          for (const place of places) expect([machine.isWaiting(place), delivered.has(place)]).toEqual([false, false])
        } else if (kind === 'mark' && target !== undefined && target.places.length > 0) {
          const { producerEpoch, sequence, places } = target
          const ids = places.map((place) => decodeScheduledRecordMetadata(rig.log[place].value!).id)
          const mark = { topicId: TOPIC, partition, producerEpoch, sequence, ids, offsets: places.map((_, i) => i) }
          // A `handed-over` command with the wrong sequence number, or a duplicate, has no effect.
          rig.ask({ kind: 'handed-over', ...mark, sequence: sequence + 1 })
          rig.ask({ kind: 'handed-over', ...mark })
          rig.ask({ kind: 'handed-over', ...mark })
          for (const place of places) delivered.add(place)
          next.set(partition, { producerEpoch, sequence: sequence + places.length })
        } else if (kind === 'capture') {
          snapshot = machine.snapshot()
          nextOffset = rig.log.length
        } else if (kind === 'take') {
          // Entries taken from this wheel must still be on the wheel of a machine that is loaded later.
          rig.takeDue(machine, NOW + HOUR_MS)
        } else if (kind === 'renumber' || kind === 'take-back') {
          rig.ask({ kind, topicId: TOPIC, partition })
          const now = rig.machine.topic(TOPIC)?.targets.get(partition)
          if (now !== undefined) next.set(partition, { producerEpoch: now.producerEpoch, sequence: now.sequence })
        }
        expect(machine.count).toBe(
          [...rig.log.keys()].filter((place) => machine.isWaiting(place) || machine.isBound(place)).length,
        )
      }
      const restored = rig.restore(snapshot, nextOffset)
      for (const machine of [rig.reload(), restored]) {
        expect(rig.stateOf(machine)).toEqual(rig.stateOf(rig.machine))
        const waiting = [...rig.log.keys()].filter((place) => machine.isWaiting(place))
        expect(rig.takeDue(machine, NOW + 24 * HOUR_MS)).toEqual(waiting)
      }
    }),
  )
})

test('after a data loss, resends the bound batch unchanged and numbers later batches with a new producer id', () => {
  const rig = new ScheduleMachineRig()
  rig.schedule([null, null])
  rig.handOver([0])
  rig.machine = rig.reload(40)
  const partition = { topicId: TOPIC, partition: 0 }
  const handOver = (freshProducerId: number | null) =>
    rig.ask({ kind: 'hand-over', ...partition, places: [1], freshProducerId })
  expect(handOver(8)).toMatchObject({ target: { producerId: 7, sequence: 0, places: [0] } })
  rig.ask({ kind: 'handed-over', ...partition, producerEpoch: 1, sequence: 0, ids: [null], offsets: [0] })
  expect(handOver(null)).toEqual({ kind: 'needs-producer-id' })
  expect(handOver(8)).toMatchObject({ target: { producerId: 8, sequence: 0, places: [1] } })
})

function scheduleDebounced(rig: ScheduleMachineRig, id: string, delayMaxMs: number): ScheduleReply {
  const writer = new ScheduledRecordWriter(bunCodec, { scheduledAt: rig.nowMs, topicId: TOPIC, partition: null })
  writer.add(new RecordFieldSpans(), null, rig.nowMs + 1_000, 1_000, { id, deadline: rig.nowMs + delayMaxMs })
  return rig.ask({ kind: 'schedule', topicId: TOPIC, parts: writer.written.parts })
}

test('a debounce deadline survives compaction, and a bound record is not replaced', () => {
  const rig = new ScheduleMachineRig()
  scheduleDebounced(rig, 'u', 1_500)
  rig.nowMs += 400
  scheduleDebounced(rig, 'u', HOUR_MS)
  rig.machine = rig.reload()
  rig.nowMs += 400
  expect(scheduleDebounced(rig, 'u', HOUR_MS)).toMatchObject({ moved: [{ index: 0, deliverAt: NOW + 1_500 }] })
  rig.handOver([rig.machine.positionOfId(TOPIC, '~debounce-u')!])
  expect(scheduleDebounced(rig, 'u', HOUR_MS)).toMatchObject({ kind: 'scheduled', hasReplaced: false })
  expect(rig.machine.count).toBe(2)
})

test('at the limit of debounced records, rejects a new debounce id but accepts a replacement', () => {
  const rig = new ScheduleMachineRig()
  scheduleDebounced(rig, 'u', HOUR_MS)
  const other = { topicId: TOPIC, id: null, debounce: { id: 'other', deadline: NOW } }
  const records = Array.from({ length: 200_000 - 1 }, (_, i) => ({ ...other, place: 1_000 + i }))
  rig.machine.apply({ kind: 'debounced', records }, 0)
  expect(scheduleDebounced(rig, 'v', HOUR_MS)).toMatchObject({ kind: 'too-many-scheduled', isDebounced: true })
  expect(scheduleDebounced(rig, 'u', HOUR_MS)).toMatchObject({ kind: 'scheduled', hasReplaced: true })
})
