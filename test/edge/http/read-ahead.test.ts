// Tests that a broker rejects the bodies that it cannot read at once, if Bun's buffers for them would exhaust its memory.

import { afterEach, beforeEach, expect, mock, spyOn, test } from 'bun:test'
import { ReadAheadMemory, RequestBodyReader } from '../../../src/edge/http/index.ts'
import { BodyMemoryBudget } from '../../../src/edge/operations/index.ts'

const MIB = 1 << 20
const BUSY = { code: 'busy', outcome: 'none' }
const LIMITS = { requestBytesMax: 16 * MIB, bodyMs: 30_000, bodyBytesPerS: 65_536, uploadIdleMs: 30_000 }
let nowMs = 0

beforeEach(() => void spyOn(performance, 'now').mockImplementation(() => nowMs))
afterEach(() => mock.restore())

/** The buffers have a budget of 3 MiB, and may borrow the memory up to 800 MiB. No deadline ever expires. */
function createBroker(residentMib: number) {
  const deadlines = { add() {}, delete() {}, bringForward() {} }
  const host = { memoryBytes: 1_000 * MIB, borrowers: new Set(), residentBytes: () => residentMib * MIB }
  const reader = new RequestBodyReader(deadlines, LIMITS, new ReadAheadMemory(3 * MIB, host))
  const memory = new BodyMemoryBudget(deadlines, 8 * MIB, 0, 16 * MIB)
  function open(chunkBytes: number) {
    const cancel = mock()
    const pull = (controller) => controller.enqueue(new Uint8Array(chunkBytes))
    return { upload: reader.openStream(new ReadableStream({ pull, cancel })), cancel }
  }
  function post(topic: string) {
    const share = memory.reserve(topic)
    const request = new Request('http://localhost', { method: 'POST', body: new Uint8Array(MIB) })
    return { share, reading: reader.readAll(request, MIB, MIB, share) }
  }
  /** Reads one chunk of each of 100 uploads, and returns how many were accepted. */
  async function countAccepted(chunkBytes: number): Promise<number> {
    const chunks = await Promise.all(Array.from({ length: 100 }, () => open(chunkBytes).upload.next(1_000)))
    return chunks.filter((chunk) => chunk instanceof Uint8Array).length
  }
  return { open, post, countAccepted }
}

test.each([
  [100, 100],
  [790, 8],
  [900, 2],
])('with %d MiB in use, %d of 100 fast uploads may pause', async (residentMib, count) => {
  expect(await createBroker(residentMib).countAccepted(100_000)).toBe(count)
})

test('the buffers are bounded on a host without a memory limit', () => {
  const memory = new ReadAheadMemory(256 * MIB, { memoryBytes: 2 ** 40, borrowers: new Set(), residentBytes: () => 0 })
  expect(Array.from({ length: 1_000 }, () => memory.tryAdd({})).filter(Boolean)).toHaveLength(409)
})

test('slow uploads, and fast ones that are being read, count for nothing', async () => {
  const { open, countAccepted } = createBroker(900)
  expect(await countAccepted(10_000)).toBe(100)
  const { upload } = open(100_000)
  for (let i = 0; i < 10; i++) expect(await upload.next(1_000)).toHaveLength(100_000)
  expect(await countAccepted(100_000)).toBe(1)
  upload.abort()
  expect(await countAccepted(100_000)).toBe(1)
})

test('a buffer no longer counts once the resident memory shows it', async () => {
  const { countAccepted } = createBroker(900)
  await countAccepted(100_000)
  nowMs += 9_000
  expect(await countAccepted(100_000)).toBe(0)
  nowMs += 1_000
  expect(await countAccepted(100_000)).toBe(2)
})

test('a rejected upload is cancelled instead of drained, and keeps its connection', async () => {
  const { open, countAccepted } = createBroker(900)
  await countAccepted(100_000)
  const [read, drained] = [open(100_000), open(100_000)]
  expect(await read.upload.next(1_000)).toMatchObject(BUSY)
  expect(await drained.upload.drain()).toBe(true)
  for (const { cancel } of [read, drained]) expect(cancel).toHaveBeenCalled()
})

test('a body waits for memory only if its buffer has room, and another topic is still served', async () => {
  const { post } = createBroker(900)
  const holders = []
  for (let i = 0; i < 9; i++) expect(await holders[holders.push(post('crowd')) - 1].reading).toHaveLength(MIB)
  const waiters = Array.from({ length: 3 }, () => post('crowd'))
  expect(await post('crowd').reading).toMatchObject(BUSY)
  expect(await post('other').reading).toHaveLength(MIB)
  for (const { share } of holders) share.end()
  for (const { reading } of waiters) expect(await reading).toHaveLength(MIB)
})
