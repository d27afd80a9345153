// Reads a log for a filtered reader. It indexes the batches that it has to load, and passes one empty batch, a stand-in,
// in place of indexed batches that cannot match. The reader must still apply its filter.

import type { BorrowedBytesCallback } from '../../../foundation/base/index.ts'
import { createEmptyBatch } from '../../record/index.ts'
import type { LogContext } from '../log-context.ts'
import type { SkipHint } from '../skip/hint.ts'
import type { SkippedRange } from '../skip/skip-index.ts'
import type { BorrowedLogReadResult, ReadableLogState } from './log-read.ts'

type PendingRead = BorrowedLogReadResult | Promise<BorrowedLogReadResult>

interface SkippableLog extends ReadableLogState {
  readonly isIndexable: boolean
  readBorrowed(from: number, upTo: number, bytesMax: number, use: BorrowedBytesCallback<Uint8Array>): PendingRead
}

interface HintedRead {
  readonly from: number
  /** All records below this offset must be committed. */
  readonly upTo: number
  readonly bytesMax: number
  readonly use: BorrowedBytesCallback<Uint8Array>
  readonly hint: SkipHint
}

export function readWithHint(log: SkippableLog, context: LogContext, read: HintedRead, mayWait = true): PendingRead {
  const { from, upTo, bytesMax, use, hint } = read
  const { skipIndexes: pool, clock } = context
  const at = log.segments.indexOf(from)
  if (pool === undefined || !log.isIndexable || from < log.startOffset || at < 0 || from >= log.writtenEnd)
    return log.readBorrowed(from, upTo, bytesMax, use)
  const index = log.segments.list[at].skipIndexOf(hint.field, pool)
  const nowMs = clock.monotonic()
  const step = index.plan(hint.hashes, from, upTo, nowMs)
  if (step.kind === 'skip') return lendStandIn(step, context, use)
  if (step.kind === 'read') return log.readBorrowed(from, upTo, Math.min(bytesMax, step.bytes), use)
  if (!pool.makeRoom(nowMs)) return log.readBorrowed(from, upTo, bytesMax, use)

  // After a restart, many readers want the same batches, and only one has to load them.
  const load = mayWait ? index.loads.get(from) : undefined
  if (load !== undefined) return load.then(() => readWithHint(log, context, read, false))

  const segmentEnd = log.segments.list.at(at + 1)?.base ?? Infinity
  const indexAndUse: typeof use = (batches, nextOffset): undefined => {
    const span = index.add(from, batches, segmentEnd, nowMs)
    // Newly indexed batches count toward their reader's scan limit. A job search has a time limit instead.
    const known = span === null || hint.field === 'job' ? index.plan(hint.hashes, from, upTo, nowMs) : null
    if (known?.kind === 'skip') lendStandIn(known, context, use)
    else if (span === null) use(batches, nextOffset)
    else use(batches.subarray(0, span.bytesBetween(0, span.blockCount)) as typeof batches, span.until)
  }
  const spanBytes = Math.min(bytesMax, pool.builder.spanBytesMax)
  const result = log.readBorrowed(from, upTo, spanBytes, indexAndUse)
  if (result instanceof Promise) {
    const forget = (): boolean => index.loads.delete(from)
    index.loads.set(from, result.then(forget, forget))
  }
  return result
}

function lendStandIn(
  { from, until, appendedAt, epoch }: SkippedRange,
  { codec, commits }: LogContext,
  use: BorrowedBytesCallback<Uint8Array>,
): BorrowedLogReadResult {
  commits.readBuffer.readBorrowed(createEmptyBatch(from, until - from - 1, appendedAt, epoch, codec), until, use)
  return { kind: 'lent' }
}
