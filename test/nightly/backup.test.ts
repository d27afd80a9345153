// Measures the cost of a backup: produce throughput while one runs, and peak memory for a small and a large one. It
// needs an otherwise idle Linux machine with 11 GB of free disk space.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { spawnBackup } from '../e2e/backup/support.ts'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../support/broker-process.ts'

const GB = 1e9
const RECORD_BYTES = 500_000
const ROUNDS = 5
const THROUGHPUT_RATIO_MIN = 0.7
/** Allows for garbage collection, whose timing changes the peak by a few tens of megabytes. */
const MEMORY_GROWTH_MAX = 1.5

let scratch: ReturnType<typeof createScratchFolder>
beforeEach(() => void (scratch = createScratchFolder('backup-cost')))
afterEach(() => scratch.remove())

async function withBroker<Result>(name: string, use: (broker: BrokerProcess) => Promise<Result>): Promise<Result> {
  const broker = await BrokerProcess.start({ data: join(scratch.folder, name), readyMs: 120_000 })
  try {
    return await use(broker)
  } finally {
    await broker.stop(120_000)
  }
}

async function fill(broker: BrokerProcess, bytes: number): Promise<void> {
  await broker.call('PUT', '/v1/topics/stored', { partitions: 4 })
  const body = crypto.getRandomValues(new Uint8Array(RECORD_BYTES))
  const headers = { 'content-type': 'application/octet-stream' }
  const fillPartition = async (partition: number): Promise<void> => {
    for (let sent = 0; sent < bytes / 4; sent += RECORD_BYTES) {
      const url = `${broker.url}/v1/topics/stored/partitions/${partition}/records`
      const response = await fetch(url, { method: 'POST', headers, body })
      if (!response.ok) throw new Error(await response.text())
      await response.bytes()
    }
  }
  await Promise.all([0, 1, 2, 3].map(fillPartition))
}

/** Runs `naru` and returns its JSON output, its duration and its peak resident memory. */
async function measure<Output>(...args: string[]): Promise<{ output: Output; seconds: number; peakMb: number }> {
  const startedAtMs = performance.now()
  const child = Bun.spawn([binaryPath(), ...args, '--json'], { stdout: 'pipe', stderr: 'inherit' })
  const [text, code] = await Promise.all([child.stdout.text(), child.exited])
  if (code !== 0) throw new Error(`naru ${args.join(' ')} exited with ${code}`)
  const seconds = Math.round((performance.now() - startedAtMs) / 100) / 10
  return { output: JSON.parse(text), seconds, peakMb: Math.round(child.resourceUsage()!.maxRSS / 1e6) }
}

function peakMbOf({ pid }: BrokerProcess): number {
  return Math.round((1024 * Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1])) / 1e6)
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1]
}

test('produce throughput during a backup is at least 70 percent of normal throughput', async () => {
  await withBroker('data', async (broker) => {
    await fill(broker, 2 * GB)
    const location = join(scratch.folder, 'backup')
    const produce = async (batch: number): Promise<number> => {
      const args = ['bench', 'produce', '--server', broker.url, '--batch', String(batch), '--duration', '3s']
      return (await measure<{ recordsPerS: number }>(...args)).output.recordsPerS
    }
    const produceDuringBackup = async (batch: number): Promise<number> => {
      const run = spawnBackup('create', location, '--server', broker.url)
      await pollUntilTrue(Date.now() + 60_000, async () => existsSync(join(location, 'naru-backup.progress')))
      const rate = await produce(batch)
      run.kill()
      // The backup must have run for the entire measurement.
      expect((await run.result).code).toBe(137)
      const { id } = JSON.parse(readFileSync(join(location, 'naru-backup.progress'), 'utf8').split('\n')[1])
      await fetch(`${broker.url}/v1/backup/lease`, {
        method: 'POST',
        body: JSON.stringify({ backup: id, release: true }),
        headers: { 'content-type': 'application/json' },
      })
      rmSync(location, { recursive: true })
      return rate
    }
    const ratios: number[] = []
    for (const batch of [1, 100]) {
      await produce(batch)
      const rounds: { without: number; during: number }[] = []
      for (let round = 0; round < ROUNDS; round++) {
        rounds.push({ without: await produce(batch), during: await produceDuringBackup(batch) })
      }
      ratios.push(median(rounds.map(({ without, during }) => during / without)))
      console.log(
        `${batch} records per request: median ratio ${ratios.at(-1)!.toFixed(2)}, records/s`,
        JSON.stringify(rounds),
      )
    }
    expect(Math.min(...ratios)).toBeGreaterThanOrEqual(THROUGHPUT_RATIO_MIN)
  })
}, 900_000)

test('peak memory is about the same for a backup of 0.5 GB and of 5 GB', async () => {
  const peaks: Record<string, number>[] = []
  for (const bytes of [0.5 * GB, 5 * GB]) {
    const location = join(scratch.folder, 'backup')
    const run = (command: string) => async (broker: BrokerProcess) => {
      const result = await measure<{ bytes: number }>('backup', command, location, '--server', broker.url)
      expect(result.output.bytes).toBeGreaterThan(bytes)
      return { ...result, brokerMb: peakMbOf(broker) }
    }
    // Restart the broker after filling it, so that its peak belongs to the backup.
    await withBroker('source', (broker) => fill(broker, bytes))
    const create = await withBroker('source', run('create'))
    rmSync(join(scratch.folder, 'source'), { recursive: true })
    const verify = await measure('backup', 'verify', location)
    const read = Bun.spawn([binaryPath(), 'backup', 'read', location, 'stored'], { stderr: 'inherit' })
    let printedBytes = 0
    for await (const chunk of read.stdout) printedBytes += chunk.length
    expect([await read.exited, printedBytes > bytes]).toEqual([0, true])
    const restore = await withBroker('target', run('restore'))
    for (const name of ['target', 'backup']) rmSync(join(scratch.folder, name), { recursive: true })
    peaks.push({
      create: create.peakMb,
      sourceBroker: create.brokerMb,
      verify: verify.peakMb,
      read: Math.round(read.resourceUsage()!.maxRSS / 1e6),
      restore: restore.peakMb,
      targetBroker: restore.brokerMb,
    })
    const seconds = { create: create.seconds, verify: verify.seconds, restore: restore.seconds }
    console.log(`${bytes / GB} GB: peak MB ${JSON.stringify(peaks.at(-1))}, seconds ${JSON.stringify(seconds)}`)
  }
  const [small, large] = peaks
  expect(Object.keys(small).filter((name) => large[name] > MEMORY_GROWTH_MAX * small[name])).toEqual([])
}, 1_800_000)
