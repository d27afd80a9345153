import type { PushRequest } from '../../../src/core/foundation/ports/index.ts'
import { generateSigningSecret } from '../../../src/edge/outbound/index.ts'
import { buildBatchOfSize } from '../../bench/payloads.ts'

/** Builds a request for the first record of a small batch. */
export function buildPushRequest(fields: Pick<PushRequest, 'url'> & Partial<PushRequest>): PushRequest {
  return {
    timeoutMs: 30_000,
    format: 'value',
    headers: [],
    secrets: [generateSigningSecret()],
    brokerUrls: () => [],
    messageId: 'msg_1',
    topic: 'orders',
    queue: 'billing',
    partition: 0,
    offset: 0,
    attempt: 1,
    batch: buildBatchOfSize(1_000, 100),
    ...fields,
  }
}
