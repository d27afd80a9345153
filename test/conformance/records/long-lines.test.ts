// Tests that streamed uploads reserve the memory for a long line before they buffer it.

import { afterAll, beforeAll, expect, spyOn, test } from 'bun:test'
import { BodyMemoryBudget } from '../../../src/edge/operations/index.ts'
import { LineBodyParser } from '../../../src/edge/wire/bodies/line-body-parser.ts'
import { createChunkedBody, sendJson, sendPost, uniqueTopicName } from '../client.ts'
import { startInProcessTarget } from '../target.ts'

const CHUNK = new Uint8Array(100_000).fill(120)

let target: Awaited<ReturnType<typeof startInProcessTarget>>
beforeAll(async () => {
  target = await startInProcessTarget(null, undefined, { settings: { memoryBytes: 128 << 20 } })
})
afterAll(() => target.stop())

/** Sends one line in each upload. Returns the statuses, and the largest share of the budget that was in use. */
async function upload(count: number, chunksPerLine: number) {
  const topic = uniqueTopicName()
  await sendJson(target, 'PUT', `/v1/topics/${topic}`, { partitions: 1, config: { recordBytesMax: 10 << 20 } })
  using reservations = spyOn(BodyMemoryBudget.prototype, 'reserve')
  using ends = spyOn(LineBodyParser.prototype, 'end')
  const push = Reflect.get(LineBodyParser.prototype, 'push')
  let [peakShare, unreservedBytes] = [0, 0]
  using _ = spyOn(LineBodyParser.prototype, 'push').mockImplementation(function (chunk) {
    const error = push.call(this, chunk)
    const memory = reservations.mock.contexts[0] as BodyMemoryBudget
    unreservedBytes = Math.max(unreservedBytes, this.bufferedBytes - memory.usedBytes)
    // The record of a finished line is counted after it has been copied.
    if (ends.mock.calls.length === 0)
      peakShare = Math.max(peakShare, memory.usedBytes / (memory.bytesMax + memory.spare.limitBytes / 8))
    return error
  })
  const path = `/v1/topics/${topic}/records?split=lines`
  const send = () => sendPost(target, path, createChunkedBody(Array(chunksPerLine).fill(CHUNK)))
  const responses = await Promise.all(Array.from({ length: count }, send))
  expect((reservations.mock.contexts[0] as BodyMemoryBudget).usedBytes).toBe(0)
  expect(unreservedBytes).toBe(0)
  return { statuses: new Set(responses.map(({ status }) => status)), peakShare }
}

test('a lone upload stores the largest record, although its buffer exceeds the budget', async () => {
  expect((await upload(1, 104)).statuses).toEqual(new Set([200]))
})

test('a crowd of unfinished lines stays within the budget', async () => {
  const { statuses, peakShare } = await upload(300, 30)
  expect([...statuses].filter((status) => status !== 200)).toEqual([503])
  expect(peakShare).toBeLessThanOrEqual(1)
})
