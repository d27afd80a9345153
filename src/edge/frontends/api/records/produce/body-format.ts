// Determines how a produce body is parsed. The format follows from the Content-Type header and the `format` and `split`
// parameters, and never from the content of the body.

import {
  BodyReport,
  type ChunkDecoder,
  createCsvDecoder,
  findEncoding,
  type JsonPointerPath,
  parseJsonPointer,
  Problem,
} from '../../../../wire/index.ts'
import { charsetOf, type ProduceBodyKind, type QueryParams } from '../../../../http/index.ts'
import { JOB_OPTION_NAMES } from '../../../../../core/foundation/base/index.ts'
import { PRODUCE_QUERY } from './produce-parameters.ts'

export type LineFormat = 'none' | 'text' | 'values' | 'records'

/**
 * The parser for a body.
 *
 * - `json`: one record object or several.
 * - `value`: the sender's own JSON.
 * - `json-or-raw`: one JSON value if the body is valid JSON, and otherwise bytes.
 */
export type BodyParserKind =
  'json' | 'ndjson' | 'value' | 'json-or-raw' | 'raw' | 'form' | 'csv' | 'cloudevent' | 'cloudevent-batch'

export interface BodyFormat {
  readonly kind: BodyParserKind
  /** How the body is split into lines, or `none` if it is parsed as one unit. */
  readonly lines: LineFormat
  /** The array that is split into records, or null. */
  readonly splitPointer: JsonPointerPath | null
  /** The declared encoding of the lines. If it is null, lines without a byte order mark are stored as they are. */
  readonly encoding: string | null
  /** Converts a CSV body to NDJSON. Null for other formats. */
  readonly csv: ChunkDecoder | null
  /** Receives the layout of a CSV body. */
  readonly report?: BodyReport
}

const DELAY = ['delay', 'at', 'scheduleId', 'debounce', 'delayMax']
const COMMON = ['acks', 'timeout', 'transaction', 'ttl', ...DELAY, 'format', ...JOB_OPTION_NAMES]
const RECORD_FIELDS = ['key', 'tag', 'tags', 'timestamp']
const POINTERS = ['keyPointer', 'tagPointer']
const RAW = [...COMMON, ...RECORD_FIELDS, 'tombstone', 'split']
const PARAMETERS_BY_KIND: Readonly<Record<BodyParserKind, readonly string[]>> = {
  json: [...COMMON, 'sendId', 'routing'],
  ndjson: [...COMMON, ...RECORD_FIELDS, ...POINTERS, 'split'],
  value: [...COMMON, ...RECORD_FIELDS, ...POINTERS, 'split', 'splitPointer'],
  'json-or-raw': RAW,
  raw: RAW,
  form: RAW,
  csv: [...COMMON, ...RECORD_FIELDS, ...POINTERS, 'delimiter', 'headerLine', 'quoting', 'columns'],
  cloudevent: [...COMMON, ...RECORD_FIELDS],
  'cloudevent-batch': [...COMMON, ...RECORD_FIELDS],
}
const EXCLUSIVE_PARAMETERS = [
  ['key', 'keyPointer'],
  ['tag', 'tagPointer'],
  ['tags', 'tagPointer'],
  ['split', 'tombstone'],
] as const
const CSV_OPTION_NAMES = {
  encoding: 'the charset in Content-Type',
  delimiter: 'the "delimiter" parameter',
  headerLine: 'the "headerLine" parameter',
  columns: 'the "columns" parameter',
  quote: 'the "quoting" parameter',
}
const ENTIRE_BODY: JsonPointerPath = { text: '', steps: [] }

/** The format of a request without query parameters. */
export const DEFAULT_BODY_FORMATS: Readonly<Record<ProduceBodyKind, BodyFormat>> = {
  json: createFormat('json'),
  ndjson: createFormat('ndjson', 'values'),
  'json-suffix': createFormat('json-or-raw'),
  raw: createFormat('raw'),
  typed: createFormat('raw'),
  form: createFormat('form'),
  cloudevent: createFormat('cloudevent'),
  'cloudevent-batch': createFormat('cloudevent-batch'),
}

function createFormat(kind: BodyParserKind, lines: LineFormat = 'none'): BodyFormat {
  return { kind, lines, splitPointer: null, encoding: null, csv: null }
}

/** Returns the format, or an error if a query parameter does not apply to it. */
export function parseBodyFormat(
  query: QueryParams,
  mediaKind: ProduceBodyKind,
  contentType: string | undefined,
): BodyFormat | Problem {
  const format = selectFormat(query, mediaKind, contentType)
  return format instanceof Problem ? format : (validateParameters(query, format) ?? format)
}

export function parsePointerParam(query: QueryParams, name: string): JsonPointerPath | null | Problem {
  const text = query.get(name)
  if (text === undefined) return null
  const steps = parseJsonPointer(text)
  if (steps !== null) return { text, steps }
  return new Problem('malformed', `${name} must be a JSON Pointer, such as /user/id`, { parameter: name })
}

const VALUE_FORMAT = createFormat('value')
/** The charset that `file --mime` reports for bytes that are not text. */
const NO_CHARSET = 'binary'

function selectFormat(query: QueryParams, mediaKind: ProduceBodyKind, contentType?: string): BodyFormat | Problem {
  const format = PRODUCE_QUERY.format.parse(query, 'format')
  if (format instanceof Problem) return format
  const split = PRODUCE_QUERY.split.parse(query, 'split')
  if (split instanceof Problem) return split
  const splitPointer = parsePointerParam(query, 'splitPointer')
  if (splitPointer instanceof Problem) return splitPointer
  if (format === 'csv') return parseCsvFormat(query, contentType)
  if (split === 'array' || splitPointer !== null) {
    if (split !== 'lines' && (format ?? 'value') === 'value')
      return { ...VALUE_FORMAT, splitPointer: splitPointer ?? ENTIRE_BODY }
    const pair = `${splitPointer === null ? 'split=array' : 'splitPointer'} and ${split === 'lines' ? 'split=lines' : `format=${format}`}`
    return new Problem('malformed', `${pair} cannot be used together`)
  }
  const isNdjson = mediaKind === 'ndjson' && format !== 'raw'
  if (split === undefined && !isNdjson) {
    if (format === undefined) return DEFAULT_BODY_FORMATS[mediaKind]
    return format === 'value' ? VALUE_FORMAT : DEFAULT_BODY_FORMATS[format === 'raw' ? 'raw' : 'json']
  }
  const charset = (mediaKind === 'typed' ? charsetOf(contentType) : undefined) ?? NO_CHARSET
  const encoding = findEncoding(charset)
  if (encoding === null && charset !== NO_CHARSET) {
    const remedy = 'Name a standard one, such as utf-8 or windows-1252, or omit it to store the bytes unchanged.'
    return new Problem('unsupported-media-type', `The charset ${charset.slice(0, 32)} is not known. ${remedy}`)
  }
  if (format === 'record') return { ...createFormat('ndjson', 'records'), encoding }
  if (format === 'value' || isNdjson || (format === undefined && mediaKind === 'json'))
    return { ...createFormat('ndjson', 'values'), encoding }
  return { ...createFormat(mediaKind === 'form' ? 'form' : 'raw', 'text'), encoding }
}

function parseCsvFormat(query: QueryParams, contentType: string | undefined): BodyFormat | Problem {
  const delimiter = PRODUCE_QUERY.delimiter.parse(query, 'delimiter') ?? null
  if (delimiter instanceof Problem) return delimiter
  const headerLine = PRODUCE_QUERY.headerLine.parse(query, 'headerLine') ?? null
  if (headerLine instanceof Problem) return headerLine
  const quote = PRODUCE_QUERY.quoting.parse(query, 'quoting') ?? null
  if (quote instanceof Problem) return quote
  const charset = charsetOf(contentType)
  const encoding = charset === undefined ? null : findEncoding(charset)
  if (charset !== undefined && encoding === null)
    return new Problem('unsupported-media-type', `The charset ${charset.slice(0, 32)} is not supported`)
  const report = new BodyReport()
  const csv = createCsvDecoder(
    { encoding, delimiter, headerLine, quote, columns: query.get('columns'), optionNames: CSV_OPTION_NAMES },
    report,
  )
  return { ...createFormat('csv', 'values'), csv, report }
}

function validateParameters(query: QueryParams, { kind, lines }: BodyFormat): Problem | null {
  for (const name of query.names) {
    if (!PARAMETERS_BY_KIND[kind].includes(name)) {
      const fix = PARAMETERS_BY_KIND.value.includes(name) ? 'value' : RAW.includes(name) ? 'raw' : 'csv'
      const detail = `The "${name}" parameter cannot be used with this Content-Type and format. Remove it, or set format=${fix}.`
      return new Problem('malformed', detail, { parameter: name })
    }
    if (lines === 'records' && (RECORD_FIELDS.includes(name) || POINTERS.includes(name))) {
      return new Problem(
        'malformed',
        `The "${name}" parameter cannot be used with format=record. Set the value on each record in the body instead.`,
      )
    }
  }
  for (const [one, other] of EXCLUSIVE_PARAMETERS) {
    if (query.get(one) !== undefined && query.get(other) !== undefined)
      return new Problem('malformed', `The "${one}" and "${other}" parameters cannot be used together`)
  }
  return null
}
