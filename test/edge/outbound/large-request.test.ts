// A push request for a large record is built in steps. It must equal the request that is built at once.

import { expect, test } from 'bun:test'
import type { PushRequest } from '../../../src/core/foundation/ports/index.ts'
import { BatchBuilder, RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import { PushRequestEncoder } from '../../../src/edge/outbound/request-encoder.ts'
import { generateSigningSecret } from '../../../src/edge/outbound/signature.ts'

const url = new URL('http://127.0.0.1/hook')
const secrets = [generateSigningSecret(), generateSigningSecret()]

test.each(['value', 'record'] as const)(
  'concurrent large requests in the %s format keep their bodies and signatures',
  async (format) => {
    const requests = ['a "line"\n', '\0', '\xff'].map((unit): PushRequest => {
      const value = Buffer.alloc(2_200_000, unit, 'latin1')
      const builder = new BatchBuilder(bunCodec)
      builder.add(Object.assign(new RecordFieldSpans(), { value, valueEnd: value.length }), 0)
      const job = {
        messageId: 'm',
        topic: 't',
        queue: 'q',
        partition: 0,
        offset: 0,
        attempt: 1,
        batch: builder.finish(),
      }
      return { ...job, url: url.href, format, secrets, headers: [], timeoutMs: 1, brokerUrls: () => [] }
    })
    const encoder = new PushRequestEncoder(bunCodec)
    const inSteps = await Promise.all(requests.map(async (one) => Bun.hash(await encoder.encodeLarge(one, url, 0))))
    expect(inSteps).toEqual(requests.map((one) => Bun.hash(encoder.encode(one, url, 0))))
  },
)
