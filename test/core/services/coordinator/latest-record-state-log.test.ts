// Tests the state log that joins the decisions of one event-loop tick, and keeps only the latest record of each key.

import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { LatestRecordStateLog } from '../../../../src/core/services/coordinator/latest-record-state-log.ts'
import { SimClock } from '../../../sim/clock.ts'

const record = (key, value, bytes = 1) => ({ key: Uint8Array.of(key), value: new Uint8Array(bytes).fill(value) })
const pairs = (records) => records.map(({ key, value }) => [key[0], value[0]])
const compacted = (records) => pairs(records).filter(([key], i, all) => all.findLastIndex(([k]) => k === key) === i)

/** Opens a log whose first record is not committed yet. */
function openBusyLog() {
  const [batches, ticks, losses, clock] = [[], [], [], new SimClock()]
  const replica = {
    endOffset: 0,
    highWatermark: 0,
    handover: null,
    isWritable: true,
    hasLease: true,
    openBatch: null,
    append(records) {
      this.openBatch?.append()
      if (!this.hasLease || !this.isWritable) return { kind: 'lead-ended' }
      batches.push([...records])
      return { kind: 'appended', baseOffset: this.endOffset, lastOffset: (this.endOffset += records.length) - 1 }
    },
  }
  const log = new LatestRecordStateLog(
    {
      replica,
      clock,
      batchEncoder: { encodeBatch: (records) => records },
      hasLease: () => replica.hasLease,
      commits: { beforeNextWrite: (run) => ticks.push(run) },
    },
    () => {},
  )
  log.listen({ onCommitted() {}, onLost: (...loss) => losses.push(loss) })
  log.append([record(0, 0)])
  const tick = () => ticks.splice(0).forEach((run) => run())
  const move = (offsets) => Object.assign(replica, offsets).onMove()
  return { log, replica, batches, losses, clock, tick, move }
}

test('holds the state of exactly the decisions below its end offset, whenever the lease or the tick ends', async () => {
  const keys = fc.array(fc.oneof(fc.nat(3), fc.nat(200)), { minLength: 1, maxLength: 40, size: 'max' })
  const step = fc.oneof({ weight: 2, arbitrary: keys }, fc.constantFrom('tick', 'commit', 'lease'))
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40, size: 'max' }), (steps) => {
      const { log, replica, batches, tick, move } = openBusyLog()
      const decisions = [{ end: 1, records: [record(0, 0)] }]
      for (const [i, one] of steps.entries()) {
        if (one === 'tick') tick()
        else if (one === 'commit') move({ highWatermark: replica.endOffset })
        else if (one === 'lease') replica.hasLease = !replica.hasLease
        else {
          const records = one.map((key) => record(key, i))
          expect(log.append(records)).toEqual(
            replica.hasLease ? { kind: 'appended', baseOffset: log.endOffset - one.length } : { kind: 'not-leading' },
          )
          if (replica.hasLease) decisions.push({ end: log.endOffset, records })
        }
        const written = decisions.filter(({ end }) => end <= replica.endOffset).flatMap(({ records }) => records)
        expect(compacted(batches.flat())).toEqual(compacted(written))
      }
    }),
  )
})

test.each([
  ['the tick ends', ({ tick }) => tick()],
  ['the replica stops accepting records', ({ replica }) => replica.openBatch.append()],
])('appends the latest record of each key when %s', (_, end) => {
  const rig = openBusyLog()
  for (const value of [1, 2, 3]) rig.log.append([record(value % 2, value)])
  expect(rig.batches).toHaveLength(1)
  end(rig)
  expect(rig.batches.slice(1)).toEqual([[record(0, 2), record(1, 3)]])
})

test.each([
  ['everything is committed', ({ move }) => move({ highWatermark: 1 })],
  ['writes are held for a move', ({ replica }) => (replica.handover = Promise.resolve())],
])('appends at once if %s', (_, prepare) => {
  const rig = openBusyLog()
  prepare(rig)
  rig.log.append([record(1, 1)])
  expect(rig.batches).toHaveLength(2)
})

test('refuses a decision at once if the replica is not writable', () => {
  const { log, replica } = openBusyLog()
  replica.isWritable = false
  expect(log.append([record(1, 1)])).toEqual({ kind: 'not-leading' })
})

test.each([
  [64, 1],
  [2, 30_000],
])('closes a batch after %d records of %d bytes', (count, bytes) => {
  const { log, batches } = openBusyLog()
  for (let key = 0; key < 2 * (count + 1); key++) log.append([record(key, 1, bytes)])
  expect(batches.slice(1).map(({ length }) => length)).toEqual([count, 1, count, 1])
})

test('appends the open batch after a lease that ran out in its tick is renewed', () => {
  const { log, replica, batches, clock, tick } = openBusyLog()
  log.append([record(1, 1)])
  replica.hasLease = false
  tick()
  clock.pass(500)
  replica.hasLease = true
  clock.pass(500)
  expect(batches.slice(1)).toEqual([[record(1, 1)]])
})

test.each([
  ['a failed write', ({ move }) => move({ endOffset: 0 }), [[0, 'none']]],
  ['the end of the leadership', ({ log }) => log.endLead(), [[0, 'unknown']]],
  ['a close', ({ log }) => log.close(), []],
])('never appends the open batch after %s', (_, lose, losses) => {
  const rig = openBusyLog()
  rig.log.append([record(1, 1)])
  lose(rig)
  rig.tick()
  expect(rig.losses).toEqual(losses)
  expect(rig.batches).toHaveLength(1)
})
