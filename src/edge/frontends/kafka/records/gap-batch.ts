// Builds the batch that moves a consumer past offsets without a visible record. No single form suits all clients, so the
// version of the Fetch request selects one:
//
// - From version 11, a commit marker at the last offset of the gap. librdkafka and KafkaJS do not pass an empty batch.
// - In versions 5 to 10, an empty batch. kafka-go would deliver a marker as a record.
// - In version 4, a batch whose only record is a marker below the gap, which the client discards as already read.
//   kafka-python 2.0 would deliver any other marker, and crashes on an empty batch.
//
// rskafka also sends version 4, but cannot decode any marker. It names itself in ApiVersions, and gets an empty batch.

import { assert } from '../../../../core/foundation/base/index.ts'
import { BatchField, KafkaAttribute } from './batch-format.ts'
import { DELTA_MAX, writeBatchHeader } from './outbound-batch.ts'

export const MARKER_FETCH_VERSION_MIN = 11
const EMPTY_BATCH_FETCH_VERSION_MIN = 5
/** A record without deltas or headers. Its key is version 0 and type 1, and its value is version 0 and epoch 0. */
const COMMIT_RECORD = [32, 0, 0, 0, 8, 0, 0, 0, 1, 12, 0, 0, 0, 0, 0, 0, 0]
export const MARKER_BATCH_BYTES = BatchField.records + COMMIT_RECORD.length

/** The offsets from `from` up to, but excluding, `until`. None has a visible record. */
export interface Gap {
  readonly from: number
  readonly until: number
}

export function createGapBatch(
  { from, until }: Gap,
  leaderEpoch: number,
  fetchVersion: number,
  softwareName: string | undefined,
): Uint8Array {
  assert(from < until, 'a gap batch must advance the consumer')
  if (fetchVersion >= MARKER_FETCH_VERSION_MIN) return createBatch('marker', until - 1, until - 1, leaderEpoch)
  const lastOffset = Math.min(until - 1, from + DELTA_MAX)
  return fetchVersion >= EMPTY_BATCH_FETCH_VERSION_MIN || softwareName === 'rskafka'
    ? createBatch('empty', from, lastOffset, leaderEpoch)
    : createBatch('marker', from - 1, lastOffset, leaderEpoch)
}

function createBatch(
  form: 'marker' | 'empty',
  baseOffset: number,
  lastOffset: number,
  leaderEpoch: number,
): Uint8Array {
  const isMarker = form === 'marker'
  const batch = new Uint8Array(isMarker ? MARKER_BATCH_BYTES : BatchField.records)
  if (isMarker) batch.set(COMMIT_RECORD, BatchField.records)
  const summary = {
    baseOffset,
    lastOffset,
    leaderEpoch,
    firstTimestamp: -1,
    maxTimestamp: -1,
    recordCount: isMarker ? 1 : 0,
  }
  writeBatchHeader(batch, summary, isMarker ? KafkaAttribute.transactional | KafkaAttribute.control : 0)
  return batch
}
