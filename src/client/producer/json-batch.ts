// Sends a batch of JSON records. Each has an idempotency key, so the batch can be sent any number of times.

import { produce, type ProduceBody, produceToPartition } from '../../../openapi/client/index.ts'
import { runUntraced } from '../tracing.ts'
import { gzip } from './codec.ts'
import type { BatchAcknowledgement, BatchSummary } from './pending-batch.ts'
import { sendWithRetries } from './retried-request.ts'
import { deliveryTimeoutError, type SendQueueContext } from './send-queue.ts'

export const BATCH_RECORDS_MAX = 1_000
/** The partition of a batch whose records the broker routes. */
export const ANY_PARTITION = -1

/** Returns the position of each record, and sets the `bytes` and `duplicateCount` of the batch. */
export async function sendJsonBatch(
  batch: BatchSummary,
  texts: readonly string[],
  context: SendQueueContext,
): Promise<BatchAcknowledgement['records']> {
  const { settings, stopping } = context
  const { topic, partition, deadlineMs } = batch
  if (stopping.aborted || Date.now() > deadlineMs) throw deliveryTimeoutError(batch, null, context)
  const json = new TextEncoder().encode(`[${texts.join(',')}]`)
  batch.bytes = settings.isCompressed ? await gzip(json) : json
  const headers = settings.isCompressed ? { 'Content-Encoding': 'gzip' as const } : {}
  const { records, duplicates = 0 } = await sendWithRetries(
    { ...context, deadlineMs, bodyBytes: batch.bytes.length },
    'request',
    (given) => {
      // The body is already serialized.
      const body = batch.bytes as unknown as ProduceBody
      const request = { ...given, query: { acks: settings.acks }, headers, body, bodySerializer: null }
      return runUntraced(() =>
        partition === ANY_PARTITION
          ? produce({ ...request, path: { topic } })
          : produceToPartition({ ...request, path: { topic, partition } }),
      )
    },
  )
  batch.duplicateCount = duplicates
  return records
}
