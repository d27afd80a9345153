// HTTP helpers for the conformance tests: sending requests, parsing responses and creating a topic per test.

import { expect } from 'bun:test'
import type { ConformanceTarget } from './target.ts'

export interface TestResponse {
  readonly status: number
  readonly headers: Headers
  readonly text: string
  // Tests inspect arbitrary fields, so the parsed body is loosely typed.
  readonly json: Record<string, unknown> & { readonly [name: string]: unknown }
}

let topics = 0

/** Returns a topic name that no other test uses. */
export function uniqueTopicName(): string {
  return `t${topics++}`
}

export async function sendRequest(
  target: ConformanceTarget,
  method: string,
  path: string,
  init: RequestInit = {},
): Promise<TestResponse> {
  const response = await target.fetch(path, { ...init, method })
  const text = await response.text()
  const type = response.headers.get('content-type') ?? ''
  const json = type.includes('json') && !type.includes('ndjson') && text !== '' ? JSON.parse(text) : {}
  return { status: response.status, headers: response.headers, text, json: json as TestResponse['json'] }
}

export const sendGet = (
  target: ConformanceTarget,
  path: string,
  headers: Record<string, string> = {},
): Promise<TestResponse> => sendRequest(target, 'GET', path, { headers })

/** Sends a POST request. The broker treats the body as a raw value unless `headers` sets a content type. */
export function sendPost(
  target: ConformanceTarget,
  path: string,
  body: string | Uint8Array | ReadableStream<Uint8Array>,
  headers: Record<string, string> = {},
): Promise<TestResponse> {
  const sent = body as NonNullable<RequestInit['body']>
  return sendRequest(target, 'POST', path, {
    body: sent,
    headers,
    ...(body instanceof ReadableStream ? HALF_DUPLEX : null),
  })
}

export function sendJson(
  target: ConformanceTarget,
  method: string,
  path: string,
  value: unknown,
): Promise<TestResponse> {
  return sendRequest(target, method, path, { body: JSON.stringify(value), headers: JSON_CONTENT_TYPE })
}

export const JSON_CONTENT_TYPE = { 'content-type': 'application/json' }
export const NDJSON_CONTENT_TYPE = { 'content-type': 'application/x-ndjson' }
export const ACCEPT_NDJSON = { accept: 'application/x-ndjson' }
/** `fetch` requires this option for a streaming request body. */
const HALF_DUPLEX = { duplex: 'half' } as const

/**
 * Asserts that the response is a problem with the given status, code and outcome, and has the headers and fields common
 * to all errors.
 */
export function expectProblem(answer: TestResponse, status: number, code: string, outcome = 'none'): void {
  expect([answer.status, answer.json['code'], answer.text]).toEqual([status, code, answer.text])
  expect(answer.headers.get('content-type')).toBe('application/problem+json')
  expect(answer.headers.get('x-content-type-options')).toBe('nosniff')
  expect(answer.json).toMatchObject({ type: `urn:naru:problem:${code}`, status, outcome })
  expect(typeof answer.json['detail']).toBe('string')
  expect(typeof answer.json['retryable']).toBe('boolean')
}

export interface FetchedRecord {
  topic?: string
  partition: number
  offset: number
  key?: string
  value?: unknown
  tags?: string[]
  headers?: Record<string, string>
  tombstone?: true
}

export async function fetchRecords(target: ConformanceTarget, path: string): Promise<FetchedRecord[]> {
  const answer = await sendGet(target, path)
  expect(answer.status).toBe(200)
  return answer.json['records'] as FetchedRecord[]
}

export async function createTopic(target: ConformanceTarget, topic: string, partitions: number): Promise<void> {
  const answer = await sendJson(target, 'PUT', `/v1/topics/${topic}`, { partitions })
  expect(answer.status).toBe(201)
}

/** Creates a streaming request body of unknown length that sends one part at a time. */
export function createChunkedBody(
  parts: Iterable<string | Uint8Array> | AsyncIterable<string | Uint8Array>,
): ReadableStream<Uint8Array> {
  const iterator = Symbol.asyncIterator in parts ? parts[Symbol.asyncIterator]() : parts[Symbol.iterator]()
  return new ReadableStream({
    async pull(controller) {
      const { done, value } = await iterator.next()
      if (done === true) controller.close()
      else controller.enqueue(typeof value === 'string' ? Buffer.from(value) : value)
    },
  })
}
