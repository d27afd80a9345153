// The compact stored form of a block, which is written from feature level 8. `packed` has a row of numbers for each range:
// its distance from the previous range, a bit mask of the columns that differ from the previous row, and the values of
// those columns. A string is stored once in `strings`. A column that can be empty holds 0, or its value or index plus 1.

import { type Infer, schema } from '../../base/index.ts'
import { UnreadableRecordError } from '../../machine/index.ts'
import type { UnacknowledgedOffsetRange } from './unacknowledged-record.ts'

export const PACKED_BLOCK_SCHEMA = { packed: schema.listOf(schema.isCount), strings: schema.listOf(schema.isString) }

type PackedBlock = Infer<typeof PACKED_BLOCK_SCHEMA>

const STATES = ['ready', 'leased', 'waiting', 'dead'] as const
const COLUMNS = 10

export function packRuns(runs: readonly UnacknowledgedOffsetRange[]): PackedBlock {
  const packed: number[] = []
  const strings: string[] = []
  const refer = (text: string | null): number => (text === null ? 0 : strings.indexOf(text) + 1 || strings.push(text))
  let last: UnacknowledgedOffsetRange | undefined
  let maskAt = 0
  const put = (column: number, value: number): void => {
    packed[maskAt] |= 1 << column
    packed.push(value)
  }
  for (const run of runs) {
    packed.push(run.offset - (last?.offset ?? 0))
    maskAt = packed.push(0) - 1
    if (run.keyHash !== last?.keyHash) put(0, (run.keyHash ?? -1) + 1)
    if (run.count !== last?.count) put(1, run.count)
    if (run.state !== last?.state) put(2, STATES.indexOf(run.state))
    if (run.attempts !== last?.attempts) put(3, run.attempts)
    if (run.lease !== last?.lease) put(4, refer(run.lease))
    if (run.timer !== last?.timer) put(5, refer(run.timer))
    if (run.timerMs !== last?.timerMs) put(6, run.timerMs)
    if (run.dueAt !== last?.dueAt) put(7, (run.dueAt ?? -1) + 1)
    if (run.reason !== last?.reason) put(8, refer(run.reason))
    if (run.unexplainedCount !== last?.unexplainedCount) put(9, (run.unexplainedCount ?? -1) + 1)
    last = run
  }
  return { packed, strings }
}

/** Throws `UnreadableRecordError` if the rows are invalid. */
export function unpackRuns({ packed, strings }: PackedBlock): UnacknowledgedOffsetRange[] {
  const runs: UnacknowledgedOffsetRange[] = []
  const texts = [null, ...strings]
  const row = new Array<number>(COLUMNS).fill(0)
  let offset = 0
  for (let at = 0; at < packed.length;) {
    offset += packed[at++]
    const mask = packed[at++]
    for (let column = 0; column < COLUMNS; column++) if ((mask & (1 << column)) !== 0) row[column] = packed[at++]
    if (
      at > packed.length ||
      mask >= 1 << COLUMNS ||
      row[2] >= STATES.length ||
      Math.max(row[4], row[5], row[8]) >= texts.length
    )
      throw new UnreadableRecordError('a packed offset range is invalid')
    runs.push({
      offset,
      count: row[1],
      state: STATES[row[2]],
      attempts: row[3],
      lease: texts[row[4]],
      timer: texts[row[5]],
      timerMs: row[6],
      dueAt: row[7] === 0 ? undefined : row[7] - 1,
      reason: texts[row[8]],
      unexplainedCount: row[9] === 0 ? undefined : row[9] - 1,
      keyHash: row[0] === 0 ? undefined : row[0] - 1,
    })
  }
  return runs
}
