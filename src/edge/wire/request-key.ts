// Converts an Idempotency-Key to a hash of the topic, principal and key, so that two principals never share a key. A
// retry must have the same body, which the broker checks with a rolling hash of the body. That hash is seeded with
// `meaning`, which describes how the body is parsed, because the same bytes with another content type count as a
// different body.

import type { ProduceRequest, IdempotencyKeyInfo } from '../../core/data/produce/index.ts'
import type { Codec } from '../../core/foundation/ports/index.ts'

const encoder = new TextEncoder()

/**
 * Hashes an Idempotency-Key. Inside a transaction the key is scoped to that transaction, so that records of an aborted
 * transaction never satisfy a retry.
 */
export function hashIdempotencyKey(
  { topic, transaction = null }: Pick<ProduceRequest, 'topic' | 'transaction'>,
  principal: string,
  key: string,
  meaning: string,
  codec: Codec,
): IdempotencyKeyInfo {
  const scope = transaction === null ? topic : `${topic}?${transaction.producerId}-${transaction.producerEpoch}`
  return {
    keyHash: codec.sha256(encoder.encode(`${scope}\n${principal}\n${key}`)).slice(0, 16),
    bodySeed: codec.xxHash64(encoder.encode(meaning), 0n),
  }
}
