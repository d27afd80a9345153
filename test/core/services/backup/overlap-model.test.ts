// Stops each backup command at each of its file operations while each other command runs. At every stop and at the end,
// every kept point must restore exactly, and no command may report damage. With NARU_OVERLAP_STOPS=2, a second `create`
// is also stopped at each of its operations while the first one finishes.

import { describe, expect, test } from 'bun:test'
import {
  BACKUP_MANIFEST_FILE_NAME,
  BackupError,
  describePoints,
  findStoredTopic,
  openBackup,
  readStoredTopic,
} from '../../../../src/core/services/backup/index.ts'
import { type Interceptor, KEEP_MS, LocationRig, stopAt } from './location-rig.ts'

const STOPS_TWICE = process.env['NARU_OVERLAP_STOPS'] === '2'

interface Scenario {
  /** The durations of the history: of the existing points, and then of the overlapping runs. */
  readonly keepMs: readonly [before: number | null, after: number]
  /** The name of the old files that take the place of the existing points. */
  readonly oldFiles?: string
  /** Whether the overlapping runs merge files, and split a merged file of a trimmed topic. */
  readonly merges?: true
}

const SCENARIOS: Record<string, Scenario> = {
  'a history': { keepMs: [KEEP_MS, KEEP_MS] },
  'a history that gains an index': { keepMs: [KEEP_MS, KEEP_MS], oldFiles: 'level 10: a history of a growing topic' },
  'a history that begins': { keepMs: [0, KEEP_MS] },
  'a history that ends': { keepMs: [KEEP_MS, 0] },
  'a single point that gains an index': { keepMs: [0, 0], oldFiles: 'level 10: one point of a growing topic' },
  'a history that merges files': { keepMs: [KEEP_MS, KEEP_MS], merges: true },
  'a single point that merges files': { keepMs: [0, 0], merges: true },
  'an empty location': { keepMs: [null, KEEP_MS] },
}

describe.each(Object.entries(SCENARIOS))('in %s', (_, { keepMs, oldFiles, merges }) => {
  /** Topic `a` grows. The log of `b` is replaced, so each point has a file that goes when the point is dropped. */
  const change = (rig: LocationRig): LocationRig =>
    rig
      .drop('b')
      .write('a', 'b')
      .pass(KEEP_MS / 2)

  /** `create` resolves to the id of its point. */
  const commands: Record<string, (rig: LocationRig, intercept: Interceptor) => Promise<string | void>> = {
    create: async (rig, intercept) => (await change(rig).backUp(keepMs[1], intercept)).id,
    verify: async (rig, intercept) => expect(await rig.verify(intercept)).toEqual([]),
    restore: async (rig, intercept) => {
      await rig.restore(await oldestPoint(rig), intercept)
    },
    async list(rig, intercept) {
      const tool = rig.tool(intercept)
      expect((await describePoints(tool, await openBackup(tool))).damaged).toEqual([])
    },
    async read(rig, intercept) {
      const tool = rig.tool(intercept)
      const stored = await findStoredTopic(tool, await openBackup(tool), 'b')
      expect(await Array.fromAsync(readStoredTopic(tool, stored))).toHaveLength(1)
    },
  }

  async function oldestPoint(rig: LocationRig): Promise<string | undefined> {
    return (await openBackup(rig.tool())).history?.earlier.at(-1)?.id
  }

  /** Returns whether each command has reached its stop. */
  async function overlap(
    names: readonly string[],
    stops: readonly number[],
    isConditional: boolean,
  ): Promise<boolean[]> {
    const rig = new LocationRig()
    if (merges) rig.filesPerMerge = 2
    for (let i = 0; keepMs[0] !== null && i < 3; i++) await change(rig).backUp(keepMs[0])
    if (merges) rig.startOffsets.set('a', 1)
    if (oldFiles !== undefined) rig.useOldFiles(oldFiles)
    rig.hasConditionalWrites = isConditional
    const check = async (): Promise<string[]> =>
      keepMs[0] === null && !rig.store.files.has(BACKUP_MANIFEST_FILE_NAME) ? [] : rig.expectIntact()
    const first = await stopAt(stops[0], (intercept) => commands[names[0]](rig, intercept))
    const second = await stopAt(stops[1], (intercept) => commands[names[1]](rig, intercept))
    try {
      await check()
      const results = [await first.resume(), await second.resume()]
      const kept = await check()
      // Without conditional writes, a late upload can replace the other run's point. Its run must then say so.
      const hasCollided =
        !isConditional && results.some((one) => one instanceof Error && one.message.includes('only one of the two'))
      for (const [i, result] of results.entries()) {
        if (typeof result === 'string' && keepMs[1] > 0 && !hasCollided) expect(kept).toContain(result)
        if (!(result instanceof Error)) continue
        if (!(result instanceof BackupError) || names[1 - i] !== 'create') throw result
        const isIncomplete = keepMs[0] === null && /has no backup|is incomplete/.test(result.message)
        if (!isIncomplete) expect(result.message).toMatch(/^another backup|^a later backup .* dropped|has no point/)
      }
      if (stops[1] === Infinity && names[1] === 'create') expect(results[1]).toBeString()
      const { files } = await rig.backUp(0)
      expect(rig.names()).toHaveLength(1 + files)
    } catch (cause) {
      throw new Error(`stopped at ${first.operation} and ${second.operation} (${stops.join()})`, { cause })
    }
    return [first.operation !== null, second.operation !== null]
  }

  const pairs = Object.keys(commands).flatMap((a) => Object.keys(commands).map((b) => [a, b]))
  // Commands that only read affect each other in no scenario, so one is enough.
  const isMain = keepMs === SCENARIOS['a history'].keepMs
  test.each(pairs.filter((pair) => isMain || pair.includes('create')))('%s may stop while %s runs', async (a, b) => {
    const bothWrite = a === 'create' && b === 'create'
    for (const isConditional of bothWrite ? [true, false] : [true])
      for (let i = 0; (await overlap([a, b], [i, Infinity], isConditional))[0]; i++)
        for (let j = 0; bothWrite && STOPS_TWICE; j++) if (!(await overlap([a, b], [i, j], isConditional))[1]) break
  })
})
