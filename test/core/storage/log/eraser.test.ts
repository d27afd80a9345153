// Tests when a log rewrites itself for an erasure, and when it may say that it has.

import { expect, test } from 'bun:test'
import type { CompactableLog, Compactor } from '../../../../src/core/storage/log/compact/compactor.ts'
import { Eraser, type ErasurePlan } from '../../../../src/core/storage/log/compact/eraser.ts'
import type { LogContext } from '../../../../src/core/storage/log/log-context.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { SimDisk } from '../../../sim/disk.ts'

const MIB = 2 ** 20
const PLAN: ErasurePlan = { serial: 5, end: 20, isErased: () => true }

/** A log with segments of ten offsets from 0 to 30, and an empty active one. */
class Rig {
  nowMs = 0
  outcome: string | null = 'done'
  duringPass = (): unknown => null
  /** The base offsets of the rewritten segments, and `compaction` for a compaction by key. */
  readonly rewritten: (number | 'compaction')[] = []
  readonly list = [0, 10, 20, 30].map((base) => ({ base, bytes: base < 30 ? 1 : 0 }))
  readonly log = { folder: 'log', startOffset: 0, endOffset: 30, segments: { list: this.list, bytes: 2 * MIB } }
  readonly compactor = {
    isReady: true,
    sealedBelow: (upTo: number) => this.list.filter(({ base }) => base + 10 <= upTo).map((segment) => ({ segment })),
    run: async (_: unknown, rewrite?: (compaction: object) => Promise<void>) => {
      if (rewrite === undefined) this.rewritten.push('compaction')
      await rewrite?.({ erase: ({ segment }: { segment: { base: number } }) => this.rewritten.push(segment.base) })
      await this.duringPass()
      return this.outcome
    },
  }
  readonly #disk = new SimDisk(new SimClock())
  eraser = this.reopen()

  reopen(): Eraser {
    this.#disk.createFolder('log')
    const [clock, commits] = [{ monotonic: () => this.nowMs }, { syncNow: () => Promise.resolve() }]
    const context = { disk: this.#disk, codec: bunCodec, clock, commits } as unknown as LogContext
    return new Eraser(this.log as unknown as CompactableLog, this.compactor as unknown as Compactor, context)
  }

  async run(plan: Partial<ErasurePlan> = {}): Promise<Eraser> {
    await this.eraser.run({ ...PLAN, ...plan }, { upTo: 30 } as Parameters<Eraser['run']>[1])
    return this.eraser
  }
}

test('a pass is due once every segment with covered records is sealed', () => {
  const { eraser, compactor } = new Rig()
  const isDue = (end: number, upTo: number): boolean => eraser.isDue({ ...PLAN, end }, upTo)
  expect([isDue(20, 20), isDue(20, 19), isDue(21, 20), isDue(21, 30), isDue(35, 30)]).toEqual([
    true,
    false,
    false,
    true,
    true,
  ])
  compactor.isReady = false
  expect(isDue(20, 30)).toBe(false)
})

test.each<[Partial<ErasurePlan>, Rig['rewritten']]>([
  [{}, [0, 10]],
  [{ end: 21 }, [0, 10, 20]],
  [{ end: 0 }, []],
  [{ end: 0, isErased: null }, []],
  [{ isErased: null }, ['compaction']],
])('the pass %j rewrites %j, and is remembered after a restart', async (plan, expected) => {
  const rig = new Rig()
  expect(rig.eraser.serial).toBe(0)
  expect(await rig.run(plan)).toMatchObject({ serial: 5, version: 0, failure: null })
  expect([rig.rewritten, rig.reopen().serial]).toEqual([expected, 5])
})

test.each(['no-space', 'unreadable', 'too-large', 'stopped', null])(
  'a pass that ends as %p is repeated',
  async (outcome) => {
    const rig = new Rig()
    rig.outcome = outcome
    const failure = outcome === 'stopped' ? null : outcome
    expect(await rig.run()).toMatchObject({ serial: 0, version: 0, gapsEnd: 20, failure, isPausing: false })
    rig.outcome = 'done'
    expect(await rig.run()).toMatchObject({ serial: 5, failure: null })
  },
)

test.each([
  [2 * MIB, 20_000],
  [100_000 * MIB, 86_400_000],
])('after a pass over %d bytes, a later order waits for %d ms', async (bytes, pauseMs) => {
  const rig = new Rig()
  rig.log.segments.bytes = bytes
  const eraser = await rig.run()
  const areDue = (nowMs: number): boolean[] => {
    rig.nowMs = nowMs
    return [5, 6].map((serial) => eraser.isDue({ ...PLAN, serial }, 30))
  }
  expect([areDue(pauseMs - 1), areDue(pauseMs)]).toEqual([
    [false, false],
    [false, true],
  ])
})

test('forgets its passes before it gets covered offsets again, also during a pass', async () => {
  const rig = new Rig()
  const eraser = await rig.run()
  await eraser.forgetFrom(20)
  expect(eraser).toMatchObject({ serial: 5, version: 0 })
  await eraser.forgetFrom(19)
  expect([eraser, rig.reopen()]).toMatchObject([{ serial: 0, version: 1, isPausing: false }, { serial: 0 }])
  rig.duringPass = () => eraser.forgetFrom(0)
  expect((await rig.run()).serial).toBe(0)
})

test('reports the gaps of all its passes, as far as the log has those offsets', async () => {
  const rig = new Rig()
  await rig.run()
  const eraser = await rig.run({ serial: 6, end: 10 })
  const gapsEndIn = (startOffset: number, endOffset: number): number => {
    Object.assign(rig.log, { startOffset, endOffset })
    return eraser.gapsEnd
  }
  expect([gapsEndIn(19, 30), gapsEndIn(20, 30), gapsEndIn(0, 15)]).toEqual([20, 0, 15])
})
