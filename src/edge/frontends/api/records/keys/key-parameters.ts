// The query parameters of the key routes. The parsers and the OpenAPI document take names and bounds from here.

import { z } from '@hono/zod-openapi'
import { limits } from '../../../../../core/foundation/base/index.ts'
import { enumParameter, integerParameter, optionalDurationParameter, textParameter } from '../../../../http/index.ts'
import { PRODUCE_QUERY } from '../produce/produce-parameters.ts'

export const KEY_LIST_CURSOR = /^(0|[1-9][0-9]{0,4})\.(0|[1-9][0-9]{0,14})\.([a-z0-9]{1,32})$/

const { timeout, ttl, tags, tag, timestamp, format, split } = PRODUCE_QUERY

const KEY_QUERY = {
  keyEncoding: enumParameter(
    'Set to `base64url` if the key in the path is encoded that way. The keys `.` and `..` need it, because clients ' +
      'remove them from URLs.',
    ['base64url'],
  ),
}

export const KEY_READ_QUERY = {
  ...KEY_QUERY,
  wait: optionalDurationParameter(
    'How long to wait for a change, such as 30s. With `If-None-Match`, the request waits until the key no longer ' +
      'has that ETag. Without it, the request waits until the key exists.',
    limits.FETCH_WAIT_MS_MAX,
  ),
}

export const KEY_DELETE_QUERY = { ...KEY_QUERY, timeout, tags, tag }
export const KEY_PUT_QUERY = { ...KEY_QUERY, timeout, ttl, tags, tag, timestamp }
export const KEY_APPEND_QUERY = { ...KEY_PUT_QUERY, format, split }

export const KEY_LIST_QUERY = {
  limit: integerParameter('Maximum number of keys to return.', z.int().min(1).max(limits.BATCH_RECORDS_MAX), 1_000),
  cursor: textParameter('The `cursor` of the previous page.', z.string().regex(KEY_LIST_CURSOR)),
}
