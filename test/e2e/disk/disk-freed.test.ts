// Tests that an operator can free a full volume by deleting a topic, shortening its retention or trimming it. No record
// can be appended while the volume is full, so freeing space must not depend on an append. Without root, the tests are
// skipped with a notice.

import { expect } from 'bun:test'
import { join } from 'node:path'
import { BrokerProcess, pollUntilTrue } from '../../support/broker-process.ts'
import { SmallVolume } from '../../support/small-volume.ts'
import { suiteRequiring } from '../../support/requirements.ts'
import { repetitions } from '../../support/repetitions.ts'

const { afterEach, beforeEach, test } = suiteRequiring('mount')

const VOLUME_BYTES = 48 << 20
const VALUE = 'f'.repeat(150_000)
const RECOVERY_TIMEOUT_MS = 20_000
/** Free space to leave on the volume. It is less than the broker requires to accept a produce request. */
const REMAINING_FREE_BYTES = 2 << 20

let volume: SmallVolume
let broker: BrokerProcess

beforeEach(async () => {
  volume = new SmallVolume(VOLUME_BYTES)
  broker = await BrokerProcess.start({ data: join(volume.folder, 'data') })
  for (const topic of ['large', 'small']) await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  expect(await produce('small')).toBe(200)
})

afterEach(async () => {
  await broker?.kill()
  volume.end()
})

async function produce(topic: string, body = VALUE): Promise<number> {
  const response = await broker.tryProduce(topic, body)
  await response.text()
  return response.status
}

/** Produces until the broker responds with 503, and returns the number of accepted records. */
async function produceUntilFull(): Promise<number> {
  for (let count = 0; ; count++) {
    const status = await produce('large')
    if (status !== 200) {
      expect(status).toBe(503)
      return count
    }
  }
}

const REMEDIES: Record<string, () => Promise<unknown>> = {
  'the topic is deleted': () => broker.call('DELETE', '/v1/topics/large'),
  'its retention is shortened': () =>
    broker.call('PATCH', '/v1/topics/large', { config: { retentionMs: 1_000, segmentMs: 1_000 } }),
  'its records are trimmed': async () => {
    const { highWatermark } = await broker.call<{ highWatermark: number }>('GET', '/v1/topics/large/partitions/0')
    await broker.call('POST', '/v1/topics/large/trim', { partition: 0, beforeOffset: highWatermark })
  },
}

for (const [name, mend] of repetitions(Object.entries(REMEDIES)))
  test(`a broker accepts writes again on a full volume after ${name}`, async () => {
    const count = await produceUntilFull()
    const full = volume.freeBlocks
    await mend()
    await pollUntilTrue(Date.now() + RECOVERY_TIMEOUT_MS, async () => (await produce('small')) === 200, 50)
    const freed = (volume.freeBlocks - full) * 4096
    expect(freed).toBeGreaterThan((count * VALUE.length) / 2)
  })

test('a broker deletes the active segment on a full volume once all of its records have expired', async () => {
  const count = 100
  for (let i = 0; i < count; i++) expect(await produce('large')).toBe(200)
  // Leave a little space, so that the broker rejects writes before one fails with a full disk. A failed write would
  // close the active segment.
  volume.fill(REMAINING_FREE_BYTES)
  const full = volume.freeBlocks
  await pollUntilTrue(Date.now() + RECOVERY_TIMEOUT_MS, async () => (await produce('small', 'tiny')) === 503, 50)
  await broker.call('PATCH', '/v1/topics/large', { config: { retentionMs: 1_000 } })
  await pollUntilTrue(Date.now() + RECOVERY_TIMEOUT_MS, async () => (await produce('small')) === 200, 50)
  expect((volume.freeBlocks - full) * 4096).toBeGreaterThan((count * VALUE.length) / 2)
  const { records } = await broker.call<{ records: unknown[] }>('GET', '/v1/topics/large/records')
  expect(records).toEqual([])
})
