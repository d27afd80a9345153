// Runs every row with crowds of slow and stalled clients on three brokers, and checks their resident memory. With
// NARU_CROWDS=short, it runs only all rows at once. With NARU_CROWDS=rotating, NARU_SEED selects one configuration for
// the single rows. `./run` provides the small socket buffers that it needs.

import { expect, test } from 'bun:test'
import { type StageOptions, startStage } from '../../support/slow-clients/brokers.ts'
import type { CrowdReport, CrowdStage } from '../../support/slow-clients/crowd.ts'
import { type Row, ROWS } from '../../support/slow-clients/rows.ts'

const IS_SHORT = process.env['NARU_CROWDS'] === 'short'
const ROTATION = process.env['NARU_CROWDS'] === 'rotating' ? Number(process.env['NARU_SEED']) : null
const GIB = 2 ** 30
const MBIT_BYTES = 125_000
const LARGE = { brokers: 3, recordBytes: 10 << 20, recordCount: IS_SHORT ? 12 : 24 } as const
const MEDIUM = { brokers: 3, recordBytes: 1_000_000, recordCount: IS_SHORT ? 50 : 200 } as const
const SMALL = { brokers: 3, recordBytes: 30_000, recordCount: 1_000 } as const
/** The most that a connection may cost: its allowance, the copy of a piece in Bun, and its objects. */
const CONNECTION_MIB = 0.2

async function onStage(options: StageOptions, use: (stage: CrowdStage, rows: Row[]) => Promise<void>): Promise<void> {
  const { stage, cluster } = await startStage(options)
  try {
    await use(
      stage,
      ROWS.filter((row) => stage.carries(row)),
    )
    await stage.waitUntilReturned()
  } catch (error) {
    for (const id of cluster.up) console.error(`The log of broker ${id}:\n${cluster.broker(id).output}`)
    throw error
  } finally {
    await cluster.end()
  }
}

async function check(stage: CrowdStage, name: string, report: CrowdReport, peakMibMax = 1_024): Promise<void> {
  console.log(
    `${name}: peak ${report.peakMib.join(', ')} MiB, healthy client ${Math.round(report.healthyMsMax)} ms (${report.slowest})`,
  )
  expect(report.healthyErrors, name).toEqual([])
  expect(Math.max(...report.peakMib), name).toBeLessThan(peakMibMax)
  expect(
    Object.entries(report.poolShares).filter(([, share]) => share > 1),
    name,
  ).toEqual([])
  expect(report.statuses[500], name).toBeUndefined()
  await stage.waitUntilReturned({ isLastRun: false })
}

const rotate = <T>(choices: T[], turn = 0): T[] =>
  ROTATION === null ? choices : [choices[(ROTATION + turn) % choices.length]]
const lasting = (ms: number) => (elapsedMs: number) => elapsedMs >= ms

test.each([
  ['large', LARGE],
  ['medium', MEDIUM],
])('all rows at once with %s records stay within a limit of 1 GiB', (name, shape) =>
  onStage({ ...shape, memoryBytes: GIB }, async (stage, rows) => {
    for (const bytesPerS of IS_SHORT ? [MBIT_BYTES] : [0, MBIT_BYTES]) {
      const report = await stage.run(rows, {
        clients: IS_SHORT ? 30 : 100,
        bytesPerS,
        isOver: lasting(IS_SHORT ? 10_000 : 60_000),
      })
      await check(stage, `all rows, ${name} records, ${bytesPerS} bytes/s`, report)
    }
  }),
)

test.skipIf(IS_SHORT).each(
  rotate<[string, number, number | undefined, StageOptions]>([
    ['large', 100, GIB, LARGE],
    ['large', 1_000, GIB, LARGE],
    ['medium', 1_000, GIB, MEDIUM],
    ['small', 1_000, GIB, SMALL],
    ['large', 100, undefined, LARGE],
    ['large', 1_000, undefined, LARGE],
  ]),
)('each row with %s records and %d clients stays within 1 GiB (limit: %p)', (name, clients, memoryBytes, shape) =>
  onStage({ ...shape, memoryBytes }, async (stage, rows) => {
    const peakMibMax = 1_024 + (memoryBytes === undefined ? (clients - 100) * CONNECTION_MIB : 0)
    for (const [index, row] of rows.entries())
      for (const bytesPerS of rotate([0, MBIT_BYTES], index + Math.floor((ROTATION ?? 0) / 1_000))) {
        const report = await stage.run([row], { clients, bytesPerS, isOver: lasting(5_000) })
        await check(stage, `${row.name}, ${name} records, ${bytesPerS} bytes/s`, report, peakMibMax)
      }
  }),
)

test.each([['medium', 30, MEDIUM], ...(IS_SHORT ? [] : [['large', 3, LARGE] as const])])(
  'every client that reads %s records at 1 Mbit/s finishes',
  (name, clients, shape) =>
    onStage({ ...shape, memoryBytes: GIB }, async (stage, rows) => {
      const readers = rows.filter((row) => row.direction === 'out' && row.name !== 'listRecordKeys')
      const report = await stage.run(readers, {
        clients,
        bytesPerS: MBIT_BYTES,
        isPersistent: true,
        isOver(_, all) {
          expect(all.filter((one) => one.isClosed && !one.hasRecord).map(String)).toEqual([])
          return all.every((one) => one.hasRecord)
        },
      })
      await check(stage, `finishing, ${name} records`, report)
    }),
)
