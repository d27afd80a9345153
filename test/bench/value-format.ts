// Compares `format=value` with an envelope that carries the same values, for one record and for many.

import { type BenchContext, createBenchTopic, type BenchResultRow, trimTopic } from './bench-world.ts'
import { compareVariants, type BenchVariant } from './comparison.ts'
import { encodeHttpRequest } from './load.ts'
import { JSON_CONTENT_TYPE, ndjsonBody, RECORDS_PER_JSON_BODY } from './payloads.ts'

export async function benchValueFormat(world: BenchContext): Promise<BenchResultRow[]> {
  const rows: BenchResultRow[] = []
  for (const count of [1, RECORDS_PER_JSON_BODY]) {
    const topic = await createBenchTopic(world)
    const values = ndjsonBody(count).trimEnd().split('\n')
    const records = values.map((value) => `{"value":${value}}`)
    const variant = (name: string, query: string, body: string): BenchVariant => ({
      name,
      server: world.broker,
      connections: count === 1 ? 32 : 16,
      requests: [encodeHttpRequest('POST', `/v1/topics/${topic}/records${query}`, body, JSON_CONTENT_TYPE)],
      synced: true,
      tidy: () => trimTopic(world, topic),
    })
    // Earlier releases do not support `format=value`.
    const [envelope, plain] = await compareVariants(
      { ...world, beside: null },
      count === 1
        ? [variant('envelope', '', records[0]), variant('value', '?format=value', values[0])]
        : [
            variant('envelope', '', `{"records":[${records.join(',')}]}`),
            variant('value', '?format=value&split=array', `[${values.join(',')}]`),
          ],
    )
    const common = { recordsPerRequest: count, payloadBytes: Buffer.byteLength(values.join('')) }
    const ratio = plain.requestsPerSecond / envelope.requestsPerSecond
    rows.push({ path: `JSON envelope, ${count} per request, synced`, measured: envelope, ...common })
    rows.push({
      path: `format=value, ${count} per request, synced`,
      measured: plain,
      ...common,
      against: 'envelope',
      ratio,
    })
  }
  return rows
}
