// Checks that a million failures keep the attempt history within its documented size on disk and in memory, and do not
// displace the history of another queue.

import { expect, test } from 'bun:test'
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { Admin } from '../../src/client/index.ts'
import { limits } from '../../src/core/foundation/base/index.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../support/broker-process.ts'

const FAILURES = Number(process.env['NARU_FAILURES'] ?? 1_000_000)
const QUEUES = 64
const JOBS_PER_NACK = 40
const PARTITIONS = 16
const MIB = 1 << 20
/** The growth of the resident memory that the documentation allows, over that of the same load without a history. */
const MEMORY_BYTES_MAX = 384 * MIB

/** Fails the jobs of many queues with distinct 8 KiB details. Returns the peaks of the sizes, in bytes. */
async function flood(hasHistory: boolean): Promise<{ disk: number; stored: number; rss: number }> {
  const { folder, remove } = createScratchFolder('attempt-flood')
  const broker = await BrokerProcess.start({ data: folder })
  try {
    await broker.call('PUT', '/v1/topics/jobs', { partitions: 1 })
    await broker.produce(
      'jobs',
      Array.from({ length: JOBS_PER_NACK }, (_, value) => ({ value })),
    )
    const fail = async (queue: string): Promise<number> => {
      const path = `/v1/topics/jobs/queues/${queue}`
      const { records } = await broker.call<{ records: { receipt: string }[] }>(
        'POST',
        `${path}/receive?limit=${JOBS_PER_NACK}`,
      )
      const detail = crypto.randomUUID().repeat(230)
      const receipts = records.map(({ receipt }) => receipt)
      // A postponed job returns like a failed one, but leaves no entry in the history.
      if (hasHistory) await broker.call('POST', `${path}/nack`, { receipts, detail })
      else await broker.call('POST', `${path}/postpone`, { receipts, delayMs: 0 })
      return records.length
    }
    const queues = Array.from({ length: QUEUES }, (_, i) => `q${i}`)
    for (const queue of ['quiet', ...queues])
      await broker.call('PUT', `/v1/topics/jobs/queues/${queue}`, { attemptsMax: 0, backoffMs: [0] })
    await fail('quiet')
    const admin = new Admin({ brokers: broker.url })
    let topicId = 'no history'
    if (hasHistory) {
      await pollUntilTrue(
        Date.now() + 60_000,
        async () => (await admin.listAttempts('jobs', 'quiet')).attempts.length > 0,
      )
      topicId = (await admin.getTopic('__attempts')).topicId
    }

    const peaks = { disk: 0, stored: 0, rss: 0 }
    const sample = async (): Promise<void> => {
      const metrics = await (await fetch(`${broker.url}/metrics`)).text()
      peaks.stored = Math.max(peaks.stored, Number(/^naru_attempt_history_bytes (\S+)/m.exec(metrics)![1]))
      peaks.disk = Math.max(peaks.disk, topicDiskBytes(folder, topicId))
    }
    let failures = 0
    const loads = Promise.all(
      queues.map(async (queue) => {
        while (failures < FAILURES) {
          const count = await fail(queue)
          failures += count
        }
      }),
    )
    while (await Promise.race([loads.then(() => false), Bun.sleep(250).then(() => true)])) await sample()
    const { attempts } = await admin.listAttempts('jobs', 'quiet')
    expect(attempts).toHaveLength(hasHistory ? JOBS_PER_NACK : 0)
    await sample()
    peaks.rss = 1_024 * Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${broker.pid}/status`, 'utf8'))![1])
    return peaks
  } finally {
    await broker.kill()
    remove()
  }
}

function topicDiskBytes(folder: string, topicId: string): number {
  const paths = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((path) => path.includes(topicId))
  return paths.reduce((sum, path) => sum + (statSync(join(folder, path), { throwIfNoEntry: false })?.size ?? 0), 0)
}

test(`${FAILURES} failures keep the attempt history within its bounds`, async () => {
  const without = await flood(false)
  const { disk, stored, rss } = await flood(true)
  const inMiB = (bytes: number): string => `${Math.round(bytes / MIB)} MiB`
  console.log(
    `peaks: disk ${inMiB(disk)}, entries ${inMiB(stored)}, memory ${inMiB(rss)} (${inMiB(without.rss)} without)`,
  )
  expect(stored).toBeWithin(
    (PARTITIONS * limits.ATTEMPT_HISTORY_BYTES_MAX) / 2,
    PARTITIONS * limits.ATTEMPT_HISTORY_BYTES_MAX,
  )
  expect(disk).toBeWithin(stored / 2, PARTITIONS * 32 * MIB)
  expect(rss - without.rss).toBeLessThan(MEMORY_BYTES_MAX)
}, 900_000)
