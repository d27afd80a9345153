// The records of the benchmark, and how the cost of a read is measured.

import { readCpuSeconds } from '../runner/processes.ts'

export const ROOMS = 100
export const ROOM_RECORDS = 50
export const VALUE = 'v'.repeat(100)
/** The keys that are read, with the number of their records. */
const READS = [
  { label: 'an absent key', key: 'absent', count: 0 },
  { label: 'a burst of one key', key: 'room-3', count: ROOM_RECORDS },
  { label: 'a spread key', key: 'spread', count: ROOMS },
]
const USERS = 10_000
/** CPU time advances in steps of 10 ms, so a short read is repeated until it has used this much. */
const REPEAT_CPU_S = 0.5

/** The results for one server, by the label of their row. */
export type Column = Map<string, number | string>

/** Each hundredth of the log starts with the burst of one room and a record of `spread`. Other keys take turns. */
export function keyAt(offset: number, records: number): string {
  const partRecords = records / ROOMS
  const ordinal = offset % partRecords
  if (ordinal < ROOM_RECORDS) return `room-${Math.floor(offset / partRecords)}`
  return ordinal === ROOM_RECORDS ? 'spread' : `user-${offset % USERS}`
}

export async function measureCpuMs(pid: number, run: () => Promise<unknown>): Promise<number> {
  const before = readCpuSeconds(pid)
  await run()
  return 1000 * (readCpuSeconds(pid) - before)
}

/** Returns the mean CPU time of one or more runs. */
export async function measureRepeatedCpuMs(pid: number, run: () => Promise<unknown>): Promise<number> {
  let runs = 0
  const totalMs = await measureCpuMs(pid, async () => {
    for (const endS = readCpuSeconds(pid) + REPEAT_CPU_S; readCpuSeconds(pid) < endS; runs++) await run()
  })
  return totalMs / runs
}

/** Measures reads of whole histories on a server that has just started. `read` returns the number of records. */
export async function measureKeyReads(pid: number, read: (key: string) => Promise<number>): Promise<Column> {
  const check = async ({ key, count }: (typeof READS)[number]): Promise<void> => {
    const found = await read(key)
    if (found !== count) throw new Error(`The key ${key} has ${count} records, but a read returned ${found}`)
  }
  const column: Column = new Map()
  column.set('First read of a spread key', await measureCpuMs(pid, () => check(READS[2])))
  // Let the server compile the code of a warm read.
  await measureRepeatedCpuMs(pid, () => check(READS[2]))
  for (const one of READS) column.set(`Warm read of ${one.label}`, await measureRepeatedCpuMs(pid, () => check(one)))
  return column
}
