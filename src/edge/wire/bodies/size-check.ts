// A request that is refused must not make its topic. So where the topic is not there, a body is read once into this sink, which keeps
// nothing: the reader finds the faults of the body, and the sink a record that no topic takes. What only the settings of the new topic
// refuse is found when it is there.

import { limits } from '../../../core/base/index.ts'
import type { RecordSpans } from '../../../core/record/index.ts'
import type { Problem } from '../problems/problem.ts'
import { problemOf } from '../refusal.ts'
import type { RecordSink } from './record-sink.ts'

export class SizeCheck implements RecordSink {
  /** Of the first record that is too large. */
  problem: Problem | null = null
  #count = 0

  add({ payloadBytes: bytes }: RecordSpans): void {
    const bytesMax = limits.RECORD_BYTES_MAX
    const record = this.#count++
    if (bytes > bytesMax) this.problem ??= problemOf({ kind: 'record-too-large', bytes, bytesMax, record })
  }
}
