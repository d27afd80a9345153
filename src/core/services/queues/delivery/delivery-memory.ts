// Estimates the memory that the broker of a receiver needs to deliver jobs.

import type { RecordSlice } from '../../redelivery/index.ts'

/** A job is in memory as a stored batch, as escaped text, as encoded output, and as the frame or body that is sent. */
export const JOB_COPIES = 4
/** The fields that a delivery adds to each job, such as its receipt. */
const JOB_FIELDS_BYTES = 256

export function deliveryMemoryBytes(found: readonly { readonly slice: RecordSlice }[]): number {
  return found.reduce((sum, { slice }) => sum + JOB_COPIES * slice.bytes + JOB_FIELDS_BYTES * slice.offsets.length, 0)
}
