// Tests streaming uploads, which are acknowledged while in progress, and streaming fetches.

import { expect, test } from 'bun:test'
import {
  sendRequest,
  expectProblem,
  uniqueTopicName,
  sendGet,
  ACCEPT_NDJSON,
  NDJSON_CONTENT_TYPE,
  createChunkedBody,
  sendPost,
  fetchRecords,
} from '../client.ts'
import { forEachTarget, type ConformanceTarget } from '../target.ts'

interface Lines {
  next(): Promise<Record<string, unknown> | null>
  cancel(): Promise<void>
}

/** Parses a streaming NDJSON response line by line and skips blank lines. */
function linesOf(response: Response): Lines {
  const reader = response.body!.pipeThrough(new TextDecoderStream() as never).getReader() as {
    read(): Promise<{ done: boolean; value?: string }>
    cancel(): Promise<void>
  }
  let held = ''
  return {
    async next() {
      for (;;) {
        const end = held.indexOf('\n')
        const line = end < 0 ? '' : held.slice(0, end)
        if (end >= 0) held = held.slice(end + 1)
        if (line !== '') return JSON.parse(line) as Record<string, unknown>
        if (end >= 0) continue
        const { done, value } = await reader.read()
        if (done) return null
        held += value
      }
    },
    cancel: () => reader.cancel(),
  }
}

async function open(
  target: ConformanceTarget,
  path: string,
  headers: Record<string, string> = ACCEPT_NDJSON,
): Promise<Lines> {
  const response = await target.fetch(path, { headers })
  expect(response.status).toBe(200)
  return linesOf(response)
}

forEachTarget(
  (target) => {
    test('an idle upload times out with 408 and keeps the complete lines received', async () => {
      const topic = uniqueTopicName()
      const path = `/v1/topics/${topic}/records`
      const responded = Promise.withResolvers<void>()
      async function* silent(): AsyncGenerator<string> {
        yield 'a\nb\nhalf a li'
        await responded.promise
        yield 'ne\n'
      }
      const answer = await sendPost(target(), `${path}?split=lines`, createChunkedBody(silent()))
      responded.resolve()
      expectProblem(answer, 408, 'upload-stalled', 'partial')
      expect(answer.json).toMatchObject({ accepted: 2, firstUnacceptedLine: 3 })
      expect(await fetchRecords(target(), path)).toHaveLength(2)
    })
  },
  { uploadIdleMs: 700 },
)

forEachTarget((target) => {
  const records = (topic: string): string => `/v1/topics/${topic}/records`

  test('a streaming upload stores one record per line and acknowledges each batch before the upload ends', async () => {
    const topic = uniqueTopicName()
    let told: () => void = () => {}
    const firstTold = new Promise<void>((resolve) => {
      told = resolve
    })
    async function* upload(): AsyncGenerator<string> {
      yield 'one\ntwo\nthr'
      await firstTold
      yield 'ee\n\nfour'
    }
    const response = await target().fetch(`${records(topic)}?split=lines`, {
      method: 'POST',
      headers: ACCEPT_NDJSON,
      body: createChunkedBody(upload()),
      duplex: 'half',
    } as RequestInit)
    expect([response.status, response.headers.get('content-type')]).toEqual([200, 'application/x-ndjson'])
    const lines = linesOf(response)
    expect(await lines.next()).toMatchObject({ partition: 0, baseOffset: 0, count: 2, firstRecord: 0 })
    told()
    expect(await lines.next()).toMatchObject({ partition: 0, baseOffset: 2, count: 2, firstRecord: 2 })
    expect(await lines.next()).toMatchObject({ done: true, topic, count: 4, as: 'raw', created: true })
    expect(await lines.next()).toBeNull()
    expect((await fetchRecords(target(), records(topic))).map(({ value }) => value)).toEqual([
      'one',
      'two',
      'three',
      'four',
    ])
  })

  test('a streaming upload keeps the records before the first malformed line and reports their count', async () => {
    const topic = uniqueTopicName()
    const answer = await sendPost(
      target(),
      records(topic),
      createChunkedBody(['1\n\n2\n', '3\nnope\n4\n']),
      NDJSON_CONTENT_TYPE,
    )
    expectProblem(answer, 400, 'malformed', 'partial')
    expect(answer.json).toMatchObject({
      topic,
      accepted: 3,
      firstUnacceptedLine: 5,
      partitions: [{ partition: 0, baseOffset: 0, lastOffset: 2, count: 3 }],
    })
    const next = `${records(topic)}?cursor=${String(answer.json['cursor'])}`
    await sendPost(target(), records(topic), 'after')
    expect((await fetchRecords(target(), next)).map(({ value }) => value)).toEqual(['after'])
  })

  test('an upload whose first line is malformed creates no topic', async () => {
    const topic = uniqueTopicName()
    expectProblem(
      await sendPost(target(), records(topic), createChunkedBody(['{oops\n', '1\n']), NDJSON_CONTENT_TYPE),
      400,
      'malformed',
    )
    expectProblem(await sendGet(target(), `/v1/topics/${topic}`), 404, 'unknown-topic')
  })

  test('an NDJSON upload response reports a failure in its last line', async () => {
    const topic = uniqueTopicName()
    const response = await target().fetch(records(topic), {
      method: 'POST',
      headers: { ...ACCEPT_NDJSON, ...NDJSON_CONTENT_TYPE },
      body: createChunkedBody(['1\n2\n{\n']),
      duplex: 'half',
    } as RequestInit)
    const lines = linesOf(response)
    expect(await lines.next()).toMatchObject({ count: 2, firstRecord: 0 })
    expect(await lines.next()).toMatchObject({
      problem: { code: 'malformed', status: 400, outcome: 'partial', accepted: 2, firstUnacceptedLine: 3 },
    })
    expect(await lines.next()).toBeNull()
  })

  test('stores all 60,000 records of a large streaming upload in order', async () => {
    const topic = uniqueTopicName()
    const count = 60_000
    function* upload(): Generator<string> {
      for (let i = 0; i < count; i += 1_000) {
        yield Array.from({ length: 1_000 }, (_, j) => `{"seq":${i + j},"pad":"${'x'.repeat(40)}"}\n`).join('')
      }
    }
    const answer = await sendPost(target(), records(topic), createChunkedBody(upload()), NDJSON_CONTENT_TYPE)
    expect([answer.status, answer.json['count']]).toEqual([200, count])
    const tail = await fetchRecords(target(), `${records(topic)}?from=-2`)
    expect(tail.map(({ offset, value }) => [offset, (value as { seq: number }).seq])).toEqual([
      [count - 2, count - 2],
      [count - 1, count - 1],
    ])
  })

  test('a fetch with follow=true streams new records and ends at its limit', async () => {
    const topic = uniqueTopicName()
    await sendPost(target(), records(topic), '{"n":1}\n{"n":2}\n', NDJSON_CONTENT_TYPE)
    const lines = await open(target(), `${records(topic)}?from=-1&follow=true&limit=3`)
    expect(await lines.next()).toEqual({ n: 2 })
    await sendPost(target(), records(topic), '{"n":3}\n', NDJSON_CONTENT_TYPE)
    expect(await lines.next()).toEqual({ n: 3 })
    await sendPost(target(), records(topic), '{"n":4}\n{"n":5}\n', NDJSON_CONTENT_TYPE)
    expect(await lines.next()).toEqual({ n: 4 })
    expect(await lines.next()).toBeNull()
  })

  test('a fetch with follow=true ends at the position in the "until" parameter, and is rejected unless the client accepts NDJSON', async () => {
    const topic = uniqueTopicName()
    await sendPost(target(), records(topic), '1\n2\n', NDJSON_CONTENT_TYPE)
    const lines = await sendGet(target(), `${records(topic)}?follow=true&until=latest`, ACCEPT_NDJSON)
    expect(lines.text.split('\n').filter((line) => line !== '')).toEqual(['1', '2'])
    expectProblem(await sendGet(target(), `${records(topic)}?follow=true`), 406, 'not-acceptable')
    expectProblem(await sendGet(target(), `${records(topic)}?follow=true&wait=1s`, ACCEPT_NDJSON), 400, 'malformed')
  })

  test('a fetch with follow=true includes partitions that are added while it runs', async () => {
    const topic = uniqueTopicName()
    await sendPost(target(), records(topic), '1\n', NDJSON_CONTENT_TYPE)
    const lines = await open(target(), `${records(topic)}?follow=true&format=record`)
    expect(await lines.next()).toMatchObject({ partition: 0, value: 1 })
    await sendRequest(target(), 'POST', `/v1/topics/${topic}/partitions`, {
      body: '{"count":2}',
      headers: { 'content-type': 'application/json' },
    })
    await sendPost(target(), `/v1/topics/${topic}/partitions/1/records`, '2\n', NDJSON_CONTENT_TYPE)
    expect(await lines.next()).toMatchObject({ partition: 1, offset: 0, value: 2 })
    await lines.cancel()
  })
})
