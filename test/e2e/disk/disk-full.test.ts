// Fills a small volume. The broker must reject produce requests without storing anything, keep serving reads, and
// recover when space is freed. Without root, the test is skipped with a notice.

import { expect } from 'bun:test'
import { join } from 'node:path'
import { BrokerProcess, pollUntilTrue } from '../../support/broker-process.ts'
import { SmallVolume } from '../../support/small-volume.ts'
import { suiteRequiring } from '../../support/requirements.ts'

const { afterAll, test } = suiteRequiring('mount')

const VOLUME_BYTES = 48 << 20
const VALUE_BYTES = 200_000
const LARGE_VALUE_BYTES = 1_000_000
const RECOVERY_TIMEOUT_MS = 10_000

const volume = new SmallVolume(VOLUME_BYTES)
let broker: BrokerProcess | null = null
const data = join(volume.folder, 'data')

afterAll(async () => {
  await broker?.kill()
  volume.end()
})

interface ProduceAttempt {
  status: number
  retryAfter: string | null
  problem: { code: string; outcome: string; retryable: boolean; freeBytes?: number }
}

let counter = 0
const acked: number[] = []

/** Produces one record, and adds its number to `acked` if the broker acknowledges it. */
async function produce(valueBytes = VALUE_BYTES): Promise<ProduceAttempt> {
  const value = counter++
  const response = await fetch(`${broker!.url}/v1/topics/t/records`, {
    method: 'POST',
    body: JSON.stringify({ value: { n: value, filling: 'f'.repeat(valueBytes) } }),
    headers: { 'content-type': 'application/json' },
  })
  const problem = (await response.json()) as ProduceAttempt['problem']
  if (response.status === 200) acked.push(value)
  return { status: response.status, retryAfter: response.headers.get('retry-after'), problem }
}

async function readStoredNumbers(): Promise<number[]> {
  const numbers: number[] = []
  let from = 0
  for (;;) {
    const answer = await broker!.call<{ records: { offset: number; value: { n: number } }[]; caughtUp: boolean }>(
      'GET',
      `/v1/topics/t/partitions/0/records?from=${from}&maxBytes=4MiB`,
    )
    for (const { value, offset } of answer.records) {
      expect(offset).toBe(from++)
      numbers.push(value.n)
    }
    if (answer.caughtUp) return numbers
  }
}

function expectRefusal({ status, retryAfter, problem }: ProduceAttempt): void {
  expect(status).toBe(503)
  expect(problem).toMatchObject({ outcome: 'none', retryable: true })
  expect(retryAfter).not.toBeNull()
}

async function waitUntilProduceSucceeds(): Promise<void> {
  await pollUntilTrue(Date.now() + RECOVERY_TIMEOUT_MS, async () => (await produce()).status === 200, 50)
}

test('a broker rejects writes but serves reads on a full volume, and recovers automatically when space is freed', async () => {
  broker = await BrokerProcess.start({ data })
  await broker.call('PUT', '/v1/topics/t', { partitions: 1, config: { segmentBytes: 1 << 20 } })
  for (let i = 0; i < 20; i++) expect((await produce()).status).toBe(200)

  // Fill the volume externally, so that the next writes fail before the broker checks its free-space threshold.
  volume.fill()
  for (let i = 0; i < 5; i++) expectRefusal(await produce())
  expect(await readStoredNumbers()).toEqual(acked)
  volume.free()
  await waitUntilProduceSucceeds()
  expect(await readStoredNumbers()).toEqual(acked)

  // Fill the volume by producing until the free-space threshold is reached. This takes less than the one second
  // between periodic free-space checks.
  let last = await produce(LARGE_VALUE_BYTES)
  for (let i = 0; i < VOLUME_BYTES / LARGE_VALUE_BYTES && last.status === 200; i++)
    last = await produce(LARGE_VALUE_BYTES)
  expectRefusal(last)
  expect(last.problem.freeBytes).toBeGreaterThan(LARGE_VALUE_BYTES)
  expect(await readStoredNumbers()).toEqual(acked)

  // Acknowledged records survive a stop or kill and a restart while the volume is full.
  volume.fill()
  expect(await broker.stop()).toBe(0)
  broker = await BrokerProcess.start({ data })
  expect(await readStoredNumbers()).toEqual(acked)
  await broker.kill()
  broker = await BrokerProcess.start({ data })
  expect(await readStoredNumbers()).toEqual(acked)
  expectRefusal(await produce())
  volume.free()

  // Trimming the topic also frees space.
  const { highWatermark } = await broker.call<{ highWatermark: number }>('GET', '/v1/topics/t/partitions/0')
  await broker.call('POST', '/v1/topics/t/trim', { partition: 0, beforeOffset: highWatermark })
  await waitUntilProduceSucceeds()
})
