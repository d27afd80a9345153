// An Idempotency-Key as the core knows it: a hash of topic, principal and key: two principals never share one. A repeat has to have the
// same body, which the core compares by a rolling hash; `meaning` begins that hash with what the body is taken for, since the same bytes
// sent as another type are another body.

import type { ProduceRequest, RequestKey } from '../../core/produce/index.ts'
import type { Codec } from '../../core/ports/index.ts'

const encoder = new TextEncoder()

/** In a transaction it is a key of that transaction: after an abort, nothing that was stored under it may answer a repeat. */
export function requestKeyOf(
  { topic, transaction = null }: Pick<ProduceRequest, 'topic' | 'transaction'>,
  principal: string,
  key: string,
  meaning: string,
  codec: Codec,
): RequestKey {
  const place = transaction === null ? topic : `${topic}?${transaction.producerId}-${transaction.producerEpoch}`
  return {
    keyHash: codec.sha256(encoder.encode(`${place}\n${principal}\n${key}`)).slice(0, 16),
    bodySeed: codec.xxHash64(encoder.encode(meaning), 0n),
  }
}
