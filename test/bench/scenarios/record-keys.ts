// Compares records that have their own idempotency keys with the two alternatives.

import { encodeHttpRequest, type LoadRequest } from '../load.ts'
import { JSON_CONTENT_TYPE, RAW_RECORD_BYTES } from '../payloads.ts'
import type { ComparisonRun } from '../runner/run.ts'
import { compareVariants, replayRequests, type TimedLoad } from '../runner/timed-load.ts'
import { withBroker } from '../servers.ts'

const VALUE = `"value":"${'x'.repeat(RAW_RECORD_BYTES)}"`

export function compareRecordKeys(run: ComparisonRun): Promise<void> {
  let keyCount = 0
  const post = (count: number, record: () => string, headers = {}): Uint8Array => {
    const body = `[${Array.from({ length: count }, record).join()}]`
    return encodeHttpRequest('POST', '/v1/topics/t/records', body, { ...JSON_CONTENT_TYPE, ...headers })
  }
  return withBroker(run, async (broker) => {
    await broker.call('PUT', '/v1/topics/t', {})
    const load = (records: number, request: LoadRequest): TimedLoad => replayRequests([broker], [request], 16, records)
    await compareVariants(run, broker, 'Record idempotency keys', 'Posts', {
      '100 with keys': load(100, () => post(100, () => `{${VALUE},"idempotencyKey":"${keyCount++}"}`)),
      'One with a header': load(1, () => post(1, () => `{${VALUE}}`, { 'idempotency-key': `${keyCount++}` })),
      '100 without keys': load(
        100,
        post(100, () => `{${VALUE}}`),
      ),
    })
  })
}
