// Parses a produce request from its path, query and headers. This runs first, so that an invalid request is rejected
// without parsing its body.

import { Buffer, isUtf8 } from 'node:buffer'
import { isValidResourceName, limits } from '../../../../core/base/index.ts'
import type { ProduceRequest } from '../../../../core/produce/index.ts'
import type { TransactionHandle } from '../../../../core/contracts/index.ts'
import type { Codec } from '../../../../core/ports/index.ts'
import { validateRecordTimestamp } from '../../../../core/record/index.ts'
import type { AuthenticatedCaller } from '../../../auth/index.ts'
import {
  type RecordParameterInput,
  parseOwnedTransactionId,
  type RecordDelayFields,
  type JsonPointerPath,
  parseJsonPointer,
  Problem,
  bodyErrorToProblem,
  parseTimeParam,
  RecordParameters,
  hashIdempotencyKey,
} from '../../../wire/index.ts'
import {
  type ProduceBodyKind,
  type HttpRequestContext,
  type RequestHeaderMap,
  FORWARDED_HEADER,
  FORWARDED_HEADER_VALUE_TOPIC_CREATED,
  QueryParams,
  type RouteParams,
  traceHeaders,
} from '../../../http/index.ts'

export type LineFormat = 'none' | 'text' | 'values' | 'records'

export interface ParsedProduceRequest {
  readonly request: ProduceRequest
  readonly kind: ProduceBodyKind
  /** How the body is split into lines, or `none` if it is parsed as one unit. */
  readonly lines: LineFormat
  readonly parameters: RecordParameters
  readonly keyPointer: JsonPointerPath | null
  readonly tagPointer: JsonPointerPath | null
  /** Delayed delivery settings for all records in the request, or null for immediate delivery. */
  readonly delay: RecordDelayFields | null
}

/** Query parameters accepted for every body format. `PARAMETERS_BY_BODY_KIND` adds the format-specific ones. */
const COMMON_PARAMETERS = ['acks', 'timeout', 'transaction', 'ttl', 'delay', 'at', 'scheduleId']
const PARAMETERS_BY_BODY_KIND: Readonly<Record<ProduceBodyKind, readonly string[]>> = {
  json: COMMON_PARAMETERS,
  raw: [...COMMON_PARAMETERS, 'key', 'tag', 'tags', 'tombstone', 'timestamp', 'split'],
  form: [...COMMON_PARAMETERS, 'key', 'tag', 'tags', 'tombstone', 'timestamp', 'split'],
  ndjson: [...COMMON_PARAMETERS, 'format', 'keyPointer', 'tagPointer', 'key', 'tag', 'tags', 'timestamp'],
}
const ALL_PARAMETERS = [...new Set(Object.values(PARAMETERS_BY_BODY_KIND).flat())]
const PER_RECORD_PARAMETERS = ['key', 'tag', 'tags', 'timestamp', 'keyPointer', 'tagPointer']
const RECORD_HEADER_PREFIX = 'naru-header-'
const UINT32_MAX = 0xffff_ffff

const NO_PARAMETERS = RecordParameters.of({}) as RecordParameters

export function parseProduceRequest(
  address: RouteParams,
  kind: ProduceBodyKind,
  call: HttpRequestContext,
  codec: Codec,
): ParsedProduceRequest | Problem {
  const { queryText, headers } = call
  const query = queryText === '' ? QueryParams.none : QueryParams.parse(queryText, ALL_PARAMETERS)
  if (query instanceof Problem) return query
  const misplaced = queryText === '' ? null : findMisplacedParameter(query, kind)
  if (misplaced !== null) return misplaced
  const lines = parseLineFormat(query, kind)
  if (lines instanceof Problem) return lines
  const given = parseRecordParameters(query, headers)
  if (given instanceof Problem) return given
  if (given !== null && (kind === 'json' || lines === 'records')) {
    return new Problem(
      'malformed',
      'With this body format, each record has its own key, tags, timestamp and headers. Set them in the body, ' +
        'not in query parameters or HTTP headers',
    )
  }
  const parameters = given === null ? NO_PARAMETERS : RecordParameters.of(given)
  if (!(parameters instanceof RecordParameters)) return bodyErrorToProblem(parameters)
  const keyPointer = parsePointerParam(query, 'keyPointer')
  if (keyPointer instanceof Problem) return keyPointer
  const tagPointer = parsePointerParam(query, 'tagPointer')
  if (tagPointer instanceof Problem) return tagPointer
  const request = parseProduceOptions(address, query, call)
  if (request instanceof Problem) return request
  const key = headers['idempotency-key']
  if (key !== undefined) {
    const refused = applyIdempotencyKey(
      request,
      call.caller.idempotencyScope,
      key,
      codec,
      JSON.stringify([
        kind,
        lines,
        given,
        keyPointer,
        tagPointer,
        ...(request.ttlMs === undefined ? [] : [request.ttlMs]),
      ]),
    )
    if (refused !== null) return refused
  }
  const delay = parseDelayParams(query)
  if (delay instanceof Problem) return delay
  return { request, kind, lines, parameters, keyPointer, tagPointer, delay }
}

/** Parses the options that `/batches` and `/records` share, such as acks, the expected offset and the producer. */
export function parseProduceOptions(
  address: RouteParams,
  query: QueryParams,
  { headers, caller }: HttpRequestContext,
): ProduceRequest | Problem {
  const acks = query.oneOf('acks', ['all', '1', '0'], 'all')
  if (acks instanceof Problem) return acks
  const timeoutMs = query.duration('timeout', -1, limits.PRODUCE_TIMEOUT_MS_MAX)
  if (timeoutMs instanceof Problem) return timeoutMs
  const expectOffset = parseExpectedOffset(headers['if-match'], address.partition)
  if (expectOffset instanceof Problem) return expectOffset
  const producer = parseProducerHeaders(headers, address.partition)
  if (producer instanceof Problem) return producer
  const ttlMs = query.duration('ttl', 0, limits.TTL_MS_MAX)
  if (ttlMs instanceof Problem) return ttlMs
  if (ttlMs === 0 && query.get('ttl') !== undefined) return new Problem('malformed', 'ttl must be at least 1ms')
  const transaction = parseTransactionParam(query, caller, acks, producer)
  if (transaction instanceof Problem) return transaction
  return {
    topic: address.topic,
    partition: address.partition,
    acks,
    timeoutMs: timeoutMs < 0 ? null : timeoutMs,
    streaming: false,
    expectOffset,
    producer,
    idempotency: null,
    headers: traceHeaders(headers),
    transaction,
    ttlMs: ttlMs === 0 ? undefined : ttlMs,
    mayCreate: () => caller.mayOnTopic('create', address.topic),
    producerRefusal: (id, epoch) => caller.producerRefusal(id, epoch),
    isTopicNew: headers[FORWARDED_HEADER] === FORWARDED_HEADER_VALUE_TOPIC_CREATED,
  }
}

function parseTransactionParam(
  query: QueryParams,
  caller: AuthenticatedCaller,
  acks: ProduceRequest['acks'],
  producer: ProduceRequest['producer'],
): TransactionHandle | null | Problem {
  const text = query.get('transaction')
  if (text === undefined) return null
  if (acks !== 'all') return new Problem('malformed', 'Producing in a transaction requires acks=all')
  if (producer !== null)
    return new Problem('malformed', 'Producer-* headers cannot be used in a transaction, which has its own producer id')
  return parseOwnedTransactionId(text, caller)
}

function parseDelayParams(query: QueryParams): RecordDelayFields | null | Problem {
  const at = query.get('at')
  const scheduleId = query.get('scheduleId') ?? null
  const hasDelay = query.get('delay') !== undefined
  if (at === undefined && scheduleId === null && !hasDelay) return null
  if (at !== undefined && hasDelay)
    return new Problem('malformed', 'The "delay" and "at" parameters cannot be used together')
  if (scheduleId !== null && !isValidResourceName(scheduleId)) {
    return new Problem('invalid', 'scheduleId must have 1 to 249 characters from A-Z a-z 0-9 . _ -', {
      parameter: 'scheduleId',
    })
  }
  const delayMs = hasDelay ? query.duration('delay', 0, limits.SCHEDULE_MS_MAX) : null
  if (delayMs instanceof Problem) return delayMs
  const deliverAt = at === undefined ? null : parseTimeParam(at.replace(/^@/, ''), null, 'at')
  return deliverAt instanceof Problem ? deliverAt : { delayMs, deliverAt, scheduleId }
}

function findMisplacedParameter(query: QueryParams, kind: ProduceBodyKind): Problem | null {
  for (const name of query.names) {
    if (!PARAMETERS_BY_BODY_KIND[kind].includes(name)) {
      const kinds = Object.keys(PARAMETERS_BY_BODY_KIND).filter((other) =>
        PARAMETERS_BY_BODY_KIND[other as ProduceBodyKind].includes(name),
      )
      return new Problem(
        'malformed',
        `${name} cannot be used with this Content-Type. It applies to these body formats: ${kinds.join(', ')}.`,
        {
          parameter: name,
        },
      )
    }
  }
  return null
}

function parseLineFormat(query: QueryParams, kind: ProduceBodyKind): LineFormat | Problem {
  if (kind === 'json') return 'none'
  if (kind !== 'ndjson') {
    const split = query.oneOf('split', ['lines'], 'lines')
    if (split instanceof Problem) return split
    if (query.get('split') === undefined) return 'none'
    if (query.get('tombstone') !== undefined)
      return new Problem('malformed', 'The "split" and "tombstone" parameters cannot be used together')
    return 'text'
  }
  const format = query.oneOf('format', ['value', 'record'], 'value')
  if (format instanceof Problem) return format
  if (format === 'value') {
    for (const [pointer, plain] of [
      ['keyPointer', 'key'],
      ['tagPointer', 'tag'],
      ['tagPointer', 'tags'],
    ] as const) {
      if (query.get(pointer) !== undefined && query.get(plain) !== undefined) {
        return new Problem('malformed', `The "${plain}" and "${pointer}" parameters cannot be used together`)
      }
    }
    return 'values'
  }
  for (const name of PER_RECORD_PARAMETERS) {
    if (query.get(name) !== undefined) {
      return new Problem(
        'malformed',
        `The "${name}" parameter cannot be used with format=record. Set the value on each record in the body ` +
          'instead.',
      )
    }
  }
  return 'records'
}

/**
 * Parses the key, tags, timestamp, tombstone flag and headers that apply to every record in the request. Returns null
 * if none are set, which is the common case.
 */
function parseRecordParameters(query: QueryParams, headers: RequestHeaderMap): RecordParameterInput | Problem | null {
  const given: { -readonly [Name in keyof RecordParameterInput]: RecordParameterInput[Name] } = {}
  let isGiven = false
  for (const name in headers) {
    if (!name.startsWith(RECORD_HEADER_PREFIX)) continue
    isGiven = true
    const named = (given.headers ?? []) as [string, string][]
    named.push([name.slice(RECORD_HEADER_PREFIX.length), decodeHeaderValue(headers[name]!)])
    given.headers = named
  }
  if (query === QueryParams.none) return isGiven ? given : null
  given.key = query.get('key')
  const tags = query.get('tags')
  if (tags !== undefined || query.tag.length > 0) {
    given.tags = [...(tags === undefined ? [] : tags.split(',')), ...query.tag]
  }
  const isTombstone = query.flag('tombstone')
  if (isTombstone instanceof Problem) return isTombstone
  given.isTombstone = isTombstone
  const timestamp = query.get('timestamp')
  if (timestamp !== undefined) {
    if (!/^[0-9]{1,15}$/.test(timestamp))
      return new Problem('malformed', 'timestamp must be a Unix time in milliseconds')
    const error = validateRecordTimestamp(Number(timestamp))
    if (error !== null) return Problem.at('/timestamp', error)
    given.timestamp = Number(timestamp)
  }
  isGiven ||= given.key !== undefined || given.tags !== undefined || isTombstone || timestamp !== undefined
  return isGiven ? given : null
}

/**
 * Decodes an HTTP header value. Bun exposes the bytes as Latin-1, but clients such as curl send UTF-8. A value that is
 * valid UTF-8 is decoded as UTF-8, and any other value stays Latin-1.
 */
function decodeHeaderValue(value: string): string {
  if (!/[\x80-\xff]/.test(value)) return value
  const bytes = Buffer.from(value, 'latin1')
  return isUtf8(bytes) ? bytes.toString('utf8') : value
}

function parsePointerParam(query: QueryParams, name: 'keyPointer' | 'tagPointer'): JsonPointerPath | null | Problem {
  const text = query.get(name)
  if (text === undefined) return null
  const steps = parseJsonPointer(text)
  if (steps !== null) return { text, steps }
  return new Problem('malformed', `${name} must be a JSON Pointer, such as /user/id`, { parameter: name })
}

function parseExpectedOffset(ifMatch: string | undefined, partition: number | null): number | null | Problem {
  if (ifMatch === undefined) return null
  if (partition === null)
    return new Problem(
      'malformed',
      'If-Match requires a single partition. Produce to /v1/topics/{topic}/partitions/{partition}/records.',
    )
  const match = /^"(0|[1-9][0-9]{0,15})"$/.exec(ifMatch)
  if (match !== null) return Number(match[1])
  return new Problem('malformed', 'If-Match must be the expected next offset in quotes, such as "42"')
}

function parseProducerHeaders(
  headers: RequestHeaderMap,
  partition: number | null,
): ProduceRequest['producer'] | Problem {
  const id = headers['producer-id']
  const epoch = headers['producer-epoch']
  const sequence = headers['producer-seq']
  if (id === undefined && epoch === undefined && sequence === undefined) return null
  if (id === undefined || epoch === undefined || sequence === undefined) {
    return new Problem('malformed', 'Producer-Id, Producer-Epoch and Producer-Seq must be sent together')
  }
  if (partition === null)
    return new Problem(
      'malformed',
      'Producer-* headers require a single partition. Produce to /v1/topics/{topic}/partitions/{partition}/records.',
    )
  const numbers = {
    id: parseNonNegativeInteger(id, Number.MAX_SAFE_INTEGER),
    epoch: parseNonNegativeInteger(epoch, UINT32_MAX),
    sequence: parseNonNegativeInteger(sequence, UINT32_MAX),
  }
  if (numbers.id >= 0 && numbers.epoch >= 0 && numbers.sequence >= 0) return numbers
  return new Problem('malformed', 'Producer-Id, Producer-Epoch and Producer-Seq must be non-negative integers')
}

function parseNonNegativeInteger(text: string, max: number): number {
  const value = /^(?:0|[1-9][0-9]{0,15})$/.test(text) ? Number(text) : -1
  return value <= max ? value : -1
}

/**
 * Validates the Idempotency-Key and attaches it to `request`. `meaning` encodes every option that affects how the body
 * is parsed. A retry with the same key must use the same options.
 */
function applyIdempotencyKey(
  request: ProduceRequest,
  principal: string,
  key: string,
  codec: Codec,
  meaning: string,
): Problem | null {
  if (key === '' || key.length > limits.IDEMPOTENCY_KEY_CHARS_MAX) {
    return new Problem('malformed', `Idempotency-Key must have 1 to ${limits.IDEMPOTENCY_KEY_CHARS_MAX} characters`)
  }
  if (request.acks === '0') return new Problem('malformed', 'Idempotency-Key cannot be used with acks=0')
  if (request.producer !== null) return new Problem('malformed', 'Use Idempotency-Key or Producer-* headers, not both')
  request.idempotency = hashIdempotencyKey(request, principal, key, meaning, codec)
  return null
}
