// Decides whether a long value of a Kafka record is stored as JSON, without holding the event loop.

import { isUtf8 } from 'node:buffer'
import type { TimeSlicer } from '../../../../core/foundation/base/index.ts'
import { isLongJson } from '../../../../core/storage/record/index.ts'
import { hasLineBreak } from '../../../wire/index.ts'

/** Accepts the same values as `ClientRecordValidator.validateJson`. */
export async function isLongJsonLine(bytes: Uint8Array, slices: TimeSlicer): Promise<boolean> {
  return !hasLineBreak(bytes) && isUtf8(bytes) && isLongJson(bytes, () => slices.pause())
}
