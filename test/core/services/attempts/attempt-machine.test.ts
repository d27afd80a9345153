// Tests the bounds, fairness and replay of the attempt history's state machine.

import { expect, test } from 'bun:test'
import { AttemptMachine } from '../../../../src/core/services/attempts/machine/attempt-machine.ts'
import type { AttemptCommand, AttemptsListed } from '../../../../src/core/services/attempts/machine/commands.ts'
import { EntryBatchBuilder } from '../../../../src/core/services/attempts/machine/entry-batch.ts'
import { attemptRecordCodec } from '../../../../src/core/services/attempts/machine/records.ts'
import { truncateText } from '../../../../src/core/services/attempts/index.ts'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import type { StoredRecord } from '../../../../src/core/foundation/machine/index.ts'
import { SimRandom } from '../../../sim/random.ts'

const stream = (name: string, kind = 'attempts'): string => `${kind}/${'a'.repeat(20)}/${name}/1`

class MachineRig {
  logBytes = 0
  isDeleted = false
  isDiskLow = false
  now = 1_000
  readonly machine = this.create()
  /** The latest record of each key, in log order. */
  readonly compacted = new Map<string, StoredRecord>()
  #offset = 0

  create(): AttemptMachine {
    return new AttemptMachine({
      isTopicDeleted: () => this.isDeleted,
      logBytes: () => this.logBytes,
      isDiskLow: () => this.isDiskLow,
    })
  }

  submit(command: AttemptCommand) {
    const { records, reply } = this.machine.decide(command, this.now, this.#offset)
    for (const record of records) {
      const stored = attemptRecordCodec.encode(record)
      const key = new TextDecoder().decode(stored.key!)
      this.compacted.delete(key)
      this.compacted.set(key, stored)
      this.machine.apply(record)
      this.#offset++
    }
    return reply
  }

  add(name: string, count: number, detailChars = 0) {
    const builder = new EntryBatchBuilder()
    for (let offset = 0; offset < count; offset++)
      builder.add({ at: this.now++, outcome: 'failed', partition: 0, offset, detail: 'x'.repeat(detailChars) })
    return this.submit({ kind: 'add-attempts', batches: [{ stream: name, ...builder.finish() }] })
  }

  /** Returns the times of all entries, read in pages. */
  times(streams: string[], machine = this.machine, limit = 300): number[] {
    const times: number[] = []
    for (let before: readonly number[] = []; ;) {
      const page = machine.decide({ kind: 'list-attempts', streams, before, limit }, this.now, 0)
        .reply as AttemptsListed
      times.push(...page.entries.map(({ at }) => at))
      if (!page.isMore) return times
      before = page.before
    }
  }
}

test('completions never evict failures, and changes of settings never evict deletions', () => {
  const rig = new MachineRig()
  const kept = [stream('q'), stream('q', 'deletions')]
  for (const name of kept) rig.add(name, 300, 8_000)
  for (let i = 0; i < 300; i++) {
    rig.add(stream(`q${i}`, 'completions'), 200)
    rig.add(stream('q', 'changes'), 200)
  }
  expect(rig.times(kept)).toHaveLength(600)
  expect(rig.times([stream('q', 'changes')]).length).toBeWithin(1_000, 30_000)
})

test('only changes are stored while the disk is low, and completions are the first to yield to a long log', () => {
  const rig = new MachineRig()
  const addEach = () => ['completions', 'attempts', 'deletions'].map((kind) => rig.add(stream('q', kind), 1))
  rig.logBytes = limits.ATTEMPT_LOG_BYTES_MAX * 0.6
  expect(addEach()).toMatchObject([{ dropped: [0] }, { dropped: [] }, { dropped: [] }])
  Object.assign(rig, { logBytes: 0, isDiskLow: true })
  expect(addEach()).toMatchObject([{ dropped: [0] }, { dropped: [0] }, { dropped: [] }])
})

test('a flood evicts its own oldest entries, and not those of a quiet queue', () => {
  const rig = new MachineRig()
  rig.add(stream('quiet'), 5, 8_000)
  for (let i = 0; i < 200; i++) rig.add(stream('flood'), 300, 8_000)
  expect(rig.machine.bytes).toBeWithin(limits.ATTEMPT_HISTORY_BYTES_MAX * 0.95, limits.ATTEMPT_HISTORY_BYTES_MAX)
  expect(rig.times([stream('quiet')])).toHaveLength(5)
  const flood = rig.times([stream('flood')])
  expect(flood).toEqual(flood.map((_, i) => rig.now - 1 - i))
})

test.each(['successes', 'rejections'])('a stream of %s stays within its own limit', (kind) => {
  const rig = new MachineRig()
  for (let i = 0; i < 100; i++) rig.add(stream('a', kind), 50)
  expect(rig.machine.bytes).toBeWithin(limits.ATTEMPT_SAMPLE_BYTES_MAX * 0.9, limits.ATTEMPT_SAMPLE_BYTES_MAX)
})

test('random streams stay within the size limit, reuse their keys, and replay from the compacted log', () => {
  const rig = new MachineRig()
  const random = new SimRandom(1, 'attempts')
  const streams = Array.from({ length: 30 }, (_, i) => stream(`q${i >> 1}`, i % 2 ? 'attempts' : 'successes'))
  for (let i = 0; i < 3_000; i++) {
    rig.add(random.pick(streams), random.int(1, 30), random.int(0, 8_000))
    expect(rig.machine.bytes).toBeLessThanOrEqual(limits.ATTEMPT_HISTORY_BYTES_MAX)
  }
  expect(rig.compacted.size).toBeLessThan(1_000)
  const replayed = rig.create()
  for (const stored of [...rig.compacted.values()].reverse()) replayed.apply(attemptRecordCodec.decode(stored))
  expect(replayed.bytes).toBe(rig.machine.bytes)
  for (let i = 0; i < streams.length; i += 2) {
    const both = streams.slice(i, i + 2)
    const merged = both.flatMap((one) => rig.times([one])).sort((a, b) => b - a)
    expect(rig.times(both, replayed, 7)).toEqual(merged)
  }
})

test('while compaction is behind, large streams are dropped first, and then all', () => {
  const rig = new MachineRig()
  rig.add(stream('large'), 330, 8_000)
  const dropped = (): unknown[] => ['large', 'small'].map((name) => rig.add(stream(name), 1))
  rig.logBytes = limits.ATTEMPT_LOG_BYTES_MAX - 1
  expect(dropped()).toMatchObject([{ dropped: [0] }, { dropped: [] }])
  rig.logBytes++
  expect(dropped()).toMatchObject([{ dropped: [0] }, { dropped: [0] }])
})

test('old entries are hidden at once and removed by the next expiry, as are those of a deleted topic', () => {
  const rig = new MachineRig()
  rig.add(stream('q'), 1)
  rig.now += limits.ATTEMPT_HISTORY_MS_MAX
  rig.add(stream('q'), 1)
  expect(rig.times([stream('q')])).toEqual([rig.now - 1])
  const { bytes } = rig.machine
  rig.submit({ kind: 'expire' })
  expect(rig.machine.bytes).toBe(bytes / 2)
  rig.isDeleted = true
  rig.submit({ kind: 'expire' })
  expect(rig.machine.bytes).toBe(0)
})

test('truncation keeps whole characters and stays within the size', () => {
  expect(['abcdefgh', 'abcdefghi', 'ab😀😀', 'äääää', '\ud83d'].map((text) => truncateText(text, 8))).toEqual([
    'abcdefgh',
    'abcde…',
    'ab…',
    'ää…',
    '\ufffd',
  ])
})
