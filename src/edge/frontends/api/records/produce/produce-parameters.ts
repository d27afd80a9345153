// The query parameters of the produce routes. The parsers and the OpenAPI document take names and bounds from here.

import { z } from '@hono/zod-openapi'
import { limits } from '../../../../../core/foundation/base/index.ts'
import {
  enumParameter,
  flagParameter,
  integerParameter,
  optionalDurationParameter,
  textParameter,
} from '../../../../http/index.ts'
import {
  AbsoluteTimeTextSchema,
  CSV_DELIMITER_NAMES,
  CSV_HEADER_LINE_MAX,
  CSV_QUOTE_NAMES,
  DEBOUNCE_ID_PATTERN,
  TagListTextSchema,
  TimestampSchema,
} from '../../../../wire/index.ts'

export const BATCH_PRODUCE_QUERY = {
  acks: enumParameter(
    'Acknowledgement to wait for: `all` for every in-sync replica, `1` for the leader only, `0` for none.',
    ['all', '1', '0'],
    'all',
  ),
  timeout: optionalDurationParameter(
    'How long to wait for the acknowledgement, such as 30s. After this time the request fails with ' +
      '`outcome-unknown`.',
    limits.PRODUCE_TIMEOUT_MS_MAX,
  ),
  transaction: textParameter(
    'Transaction id from `POST /v1/transactions`. The records become visible when the transaction commits.',
  ),
}

export const PRODUCE_QUERY = {
  ...BATCH_PRODUCE_QUERY,
  sendId: textParameter(
    'A random id that replaces the `Idempotency-Key` header. The broker recognizes a retry even if it has another ' +
      'API key, and the response has the position of each record. The body must be JSON with record objects.',
    z.string().min(1).max(limits.IDEMPOTENCY_KEY_CHARS_MAX),
  ),
  routing: textParameter(
    'The `routing` of a response that preceded the first attempt to send these records. It lets records with an ' +
      '`idempotencyKey` be stored while another partition is offline. Use it only if you have made up the keys, and ' +
      'if every attempt has the same `routing` and record keys.',
  ),
  delay: optionalDurationParameter(
    'Deliver the records after this delay, such as 10m (at most one year). JSON records can set `delayMs` ' +
      'instead.',
    limits.SCHEDULE_MS_MAX,
  ),
  at: textParameter(
    'Deliver the records at this time, such as @2026-12-24T08:00:00Z. JSON records can set `deliverAt` instead.',
    AbsoluteTimeTextSchema,
  ),
  scheduleId: textParameter(
    'Client-chosen id for a single delayed record. If a record with this id is still waiting for delivery, ' +
      'the new record replaces it. After delivery, the id cannot be reused for one day. The id is released ' +
      `sooner if ${limits.SCHEDULED_ENDED_MAX} more records with a \`scheduleId\` are delivered.`,
    z.string().regex(/^[A-Za-z0-9._-]{1,249}$/),
  ),
  debounce: textParameter(
    'Debounce id for a single delayed record. The record replaces the pending record with this debounce id and ' +
      'restarts the delay. The id is free again after delivery. Requires `delay` or `at`.',
    z.string().regex(DEBOUNCE_ID_PATTERN),
  ),
  delayMax: optionalDurationParameter(
    'With `debounce`, the longest time from the first replaced record to the delivery, such as 1m (default and ' +
      'maximum: one year). JSON records can set `delayMaxMs` instead.',
    limits.SCHEDULE_MS_MAX,
  ),
  ttl: optionalDurationParameter(
    'Time to live of the records, such as 10m, counted from when they are appended. Expired records are not ' +
      'returned to consumers. JSON records can set `ttlMs` instead.',
    limits.TTL_MS_MAX,
    1,
  ),
  priority: integerParameter(
    'Level of the records in a topic with `priorities`. 1 is the most urgent. JSON records can set their own.',
    z.int().min(1).max(limits.PRIORITY_LEVELS_MAX),
  ),
  attemptsMax: integerParameter(
    'Number of failed deliveries after which each job is dead. JSON records can set their own.',
    z.int().min(1).max(limits.QUEUE_ATTEMPTS_MAX),
  ),
  backoffMs: textParameter(
    'Comma-separated redelivery delays of each job in milliseconds. JSON records can set their own.',
  ),
  key: textParameter(
    'Key of the record. Not allowed if the body contains record objects, which have their own `key` field.',
  ),
  tags: textParameter(
    'Comma-separated tags of the record. Not allowed if the body contains record objects, which have their own ' +
      '`tags` field.',
    TagListTextSchema,
  ),
  tag: textParameter(
    'A tag to attach to the record. The tag may contain commas. Repeat the parameter for more tags. Not allowed ' +
      'if the body contains record objects.',
    z.array(z.string().min(1).max(limits.TAG_BYTES_MAX)).min(1).max(limits.BATCH_TAGS_MAX),
  ),
  timestamp: textParameter(
    'Timestamp of the record in Unix milliseconds. Not allowed if the body contains record objects.',
    TimestampSchema,
  ),
  tombstone: flagParameter(
    'Produce a tombstone (a record without a value) for the key in the `key` parameter. In a compacted ' +
      'topic, the tombstone deletes that key. The body must be empty.',
  ),
  format: enumParameter(
    'How to read the body. `value`: JSON that becomes the record value. `record`: record objects with fields such ' +
      'as `key` and `value`. `raw`: bytes that are stored exactly. `csv`: one JSON object per row, with the field ' +
      'names from the header row. Defaults to `record` for `application/json`, to `value` for ' +
      '`application/x-ndjson` and types that end in `+json`, and to `raw` for other types.',
    ['value', 'record', 'raw', 'csv'],
  ),
  split: enumParameter(
    'Set to `lines` to stream the body and store each line as a record. Set to `array` to store each element of ' +
      'a JSON array as a record value.',
    ['lines', 'array'],
  ),
  splitPointer: textParameter(
    'JSON Pointer to an array in a JSON body, such as /alerts. Each element is stored as a record value.',
  ),
  keyPointer: textParameter('JSON Pointer that selects the record key from each value or CSV row, such as /user/id.'),
  tagPointer: textParameter('JSON Pointer that selects a tag from each value or CSV row.'),
  delimiter: enumParameter(
    'Field delimiter for `format=csv`. By default, the broker detects it from the first rows.',
    CSV_DELIMITER_NAMES,
  ),
  quoting: enumParameter(
    'Quoting for `format=csv`. With `none`, a double quote is ordinary text. By default, fields may be in double ' +
      'quotes, and a tab-separated row is rejected if it can be read both ways.',
    CSV_QUOTE_NAMES,
  ),
  headerLine: integerParameter(
    'Line number of the header row for `format=csv`. Earlier lines are skipped. By default, the broker skips ' +
      'blank lines and title lines, and rejects the body if a line could be either a title or data.',
    z.int().min(1).max(CSV_HEADER_LINE_MAX),
  ),
  columns: textParameter(
    'Comma-separated column names for `format=csv`, if the body has no header row. The response then reports `headerLine` as 0.',
  ),
}
