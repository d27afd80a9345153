// Produce requests whose records are much larger than their bodies: the product of formats, encodings and shared fields.

import { brotliCompressSync, constants, gzipSync, zstdCompressSync } from 'node:zlib'

export interface AmplifyingRequest {
  readonly query: string
  readonly headers: Record<string, string>
  readonly body: Uint8Array
}

const array = (element: string, count: number): string => `[${`${element},`.repeat(count - 1)}${element}]`
const JSON_TYPE = 'application/json'
const EVENT = '{"specversion":"1.0","id":"1","source":"s","type":"t"}'

/** The formats in which a request's key and headers apply to every record, with the smallest possible records. */
export const FORMATS = {
  lines: { query: 'split=lines', type: 'text/plain', body: (count: number) => '1\n'.repeat(count) },
  'lines that end with CR': { query: 'split=lines', type: 'text/plain', body: (count: number) => '1\r'.repeat(count) },
  ndjson: { query: 'format=value', type: 'application/x-ndjson', body: (count: number) => '1\n'.repeat(count) },
  array: { query: 'split=array', type: JSON_TYPE, body: (count: number) => array('1', count) },
  'nested array': { query: 'splitPointer=/a', type: JSON_TYPE, body: (count: number) => `{"a":${array('1', count)}}` },
  csv: { query: 'format=csv', type: 'text/csv', body: (count: number) => `${'c'.repeat(40)}\n${'1\n'.repeat(count)}` },
  cloudevents: {
    query: 'acks=all',
    type: 'application/cloudevents-batch+json',
    body: (count: number) => array(EVENT, count),
  },
}

export const ENCODINGS = {
  identity: (body: Buffer) => body,
  gzip: (body: Buffer) => gzipSync(body),
  zstd: (body: Buffer) => zstdCompressSync(body, { params: { [constants.ZSTD_c_windowLog]: 23 } }),
  br: (body: Buffer) =>
    brotliCompressSync(body, { params: { [constants.BROTLI_PARAM_QUALITY]: 2, [constants.BROTLI_PARAM_LGWIN]: 24 } }),
}

export const SHARED_FIELDS = {
  header: (bytes: number) => ({ query: '', headers: { 'naru-header-a': 'h'.repeat(bytes) } }),
  key: (bytes: number) => ({ query: `&key=${'k'.repeat(bytes)}`, headers: {} }),
}

export interface AmplificationCase {
  readonly format: keyof typeof FORMATS
  readonly encoding: keyof typeof ENCODINGS
  readonly field: keyof typeof SHARED_FIELDS
  readonly fieldBytes: number
  readonly count: number
}

export function buildRequest({ format, encoding, field, fieldBytes, count }: AmplificationCase): AmplifyingRequest {
  const { query, type, body } = FORMATS[format]
  const shared = SHARED_FIELDS[field](fieldBytes)
  return {
    query: query + shared.query,
    headers: {
      'content-type': type,
      ...shared.headers,
      ...(encoding === 'identity' ? null : { 'content-encoding': encoding }),
    },
    body: ENCODINGS[encoding](Buffer.from(body(count))),
  }
}
