// Estimates the time that a key index needs for a batch, so that callers can keep each event-loop step short. The unit
// is the time for one small record.

import { recordCountOf, recordsBytesOf } from '../../record/index.ts'

/** The work of a few milliseconds. A single batch may exceed it. */
const STEP_WORK_MAX = 12_000
/** Accounts for decompression and for long keys. */
const BYTES_PER_WORK = 256

export function indexWorkOf(bytes: Uint8Array, at: number): number {
  return recordCountOf(bytes, at) + Math.floor(recordsBytesOf(bytes, at) / BYTES_PER_WORK)
}

/** Whether the batch at `at` should wait for the next step, if this step has already done `work`. */
export function exceedsIndexStep(work: number, bytes: Uint8Array, at: number): boolean {
  return work > 0 && work + indexWorkOf(bytes, at) > STEP_WORK_MAX
}
