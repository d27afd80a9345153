// Tests that a queue which stores patches behaves like one which stores whole blocks, also after compaction.

import { expect, test } from 'bun:test'
import type { QueueSettlement } from '../../../../../src/core/services/queues/index.ts'
import { queueRecordCodec } from '../../../../../src/core/services/queues/machine/stored/records.ts'
import { SimRandom } from '../../../../sim/random.ts'
import { withLimits } from '../../../../sim/small-limits.ts'
import { QueueMachineRig, TEST_QUEUE_NAME } from './queue-machine-rig.ts'

const JOBS = 130
const NACK = { kind: 'nack', delayMs: 1_000, isDead: false, reason: 'no' } as const
const SETTLEMENTS: QueueSettlement[] = [
  { kind: 'ack' },
  { kind: 'ack' },
  { kind: 'release' },
  NACK,
  { ...NACK, isDead: true },
]

function statesOf({ machine }: QueueMachineRig): string[] {
  const at = machine.queue(TEST_QUEUE_NAME)!.partitions.get(0)!
  return Array.from({ length: JOBS }, (_, offset) => {
    const { state, attempts, keyHash, lease, reason } = at.at(offset) ?? {}
    return [state, attempts, keyHash, lease, reason].join()
  })
}

/** Returns the latest record of each key in the order of the log, without tombstones. */
function compact({ log }: QueueMachineRig) {
  const latest = new Set(new Map(log.map((record) => [record.key!.toBase64(), record])).values())
  return log
    .filter((record) => latest.has(record) && record.value !== null)
    .map((record) => queueRecordCodec.decode(record))
}

test.each([1, 2, 3, 4, 5])(
  'patches give the same state as whole blocks, and leave nothing behind (seed %d)',
  (seed) => {
    const random = new SimRandom(seed, 'patches')
    const keys = Array.from({ length: JOBS }, () => random.int(0, 2 * seed))
    const patched = Object.assign(new QueueMachineRig(), { keyOf: (offset: number) => keys[offset] })
    const whole = Object.assign(new QueueMachineRig(), { keyOf: patched.keyOf })
    const rigs = [whole, patched]
    const ask = whole.ask.bind(whole)
    whole.ask = (command) => withLimits({ QUEUE_PATCH_SAVING_MIN: Infinity }, () => ask(command))
    for (const rig of rigs) rig.put({ fair: true }).take(JOBS, { recordsMax: 0 })
    for (let step = 0; step < 8 * seed; step++) {
      const offsets = [...new Set(Array.from({ length: random.int(1, 12) }, () => random.int(0, JOBS - 1)))]
      const settlement = random.pick(SETTLEMENTS)
      const lease = `lease${step}`
      const take = { partition: 0, lease, leaseMs: 1, isDone: false, recordsMax: JOBS, redeliveries: offsets }
      for (const rig of rigs) {
        rig.ask({ kind: 'take', ...TEST_QUEUE_NAME, ...take, gone: [], expired: [], next: null, logStartOffset: 0 })
        rig.settle(
          offsets.slice(1).map((offset) => ({ partition: 0, offset, lease })),
          settlement,
        )
      }
      const loaded = new QueueMachineRig()
      for (const record of random.chance(0.3) ? patched.machine.snapshot() : compact(patched))
        loaded.machine.apply(record)
      expect([statesOf(patched), statesOf(loaded)]).toEqual([statesOf(whole), statesOf(whole)])
      if (random.chance(0.3)) patched.machine = loaded.machine
    }
    expect(rigs.map(({ log }) => log.some((record) => queueRecordCodec.decode(record).kind === 'patch'))).toEqual([
      false,
      true,
    ])
    patched.ask({ kind: 'delete-queue', ...TEST_QUEUE_NAME })
    expect(compact(patched)).toEqual([])
  },
)
