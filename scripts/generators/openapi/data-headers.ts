// OpenAPI definitions of the request headers of the record routes.

import { ReceiverNameSchema, ReadCursorSchema } from '../../../src/edge/wire/index.ts'
import { z } from '@hono/zod-openapi'
import { limits } from '../../../src/core/foundation/base/index.ts'
import type { QueryParameter } from '../../../src/edge/http/index.ts'

const UINT32_MAX = 0xffff_ffff

export const idempotencyKeyHeader: QueryParameter = {
  name: 'Idempotency-Key',
  about:
    'Unique key that makes the request safe to retry. A retry with the same key and body returns the original ' +
    'result, or completes an interrupted request, without duplicates.',
  shape: z.string().min(1).max(limits.IDEMPOTENCY_KEY_CHARS_MAX),
}

export const partitionProduceHeaders: readonly QueryParameter[] = [
  {
    name: 'If-Match',
    about:
      'Expected next offset of the partition, in quotes, such as "42". If the actual next offset differs, ' +
      'nothing is appended and the request fails with `offset-mismatch`.',
    shape: z.string().regex(/^"(0|[1-9][0-9]{0,15})"$/),
  },
  {
    name: 'Producer-Id',
    about: 'Producer id from `POST /v1/producers`. Send it together with `Producer-Epoch` and `Producer-Seq`.',
    shape: z.int().min(0).max(Number.MAX_SAFE_INTEGER),
  },
  {
    name: 'Producer-Epoch',
    about: 'Epoch of the producer. A higher epoch fences all lower epochs of the same producer id.',
    shape: z.int().min(0).max(UINT32_MAX),
  },
  {
    name: 'Producer-Seq',
    about:
      'Sequence number of the first record in the request. The broker uses it to detect duplicates and gaps in this ' +
      'partition.',
    shape: z.int().min(0).max(UINT32_MAX),
  },
]

export const receiverHeader: QueryParameter = {
  name: 'Naru-Receiver',
  about: 'Name of this receiver in the description of the queue. Defaults to the first word of the user agent.',
  shape: ReceiverNameSchema,
}

export const eventStreamHeaders: readonly QueryParameter[] = [
  {
    name: 'Last-Event-ID',
    about: 'Id of the last event received. Browsers send it when they reconnect. It overrides `cursor` and `from`.',
    shape: ReadCursorSchema,
  },
]

const EtagListSchema = z.string().regex(/^(\*|"[0-9a-z-]+")$/)

export const keyConditionHeaders: readonly QueryParameter[] = [
  {
    name: 'If-Match',
    about: 'The ETag that the key must have, or `*` if it must exist. Several ETags can be separated by commas.',
    shape: EtagListSchema,
  },
  {
    name: 'If-None-Match',
    about: 'An ETag that the key must not have, or `*` if it must not exist. Several ETags can be separated by commas.',
    shape: EtagListSchema,
  },
]
