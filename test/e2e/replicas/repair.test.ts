// Tests the repair of corrupt batches in a three-broker cluster: on read, by the background scrub and by `naru topic
// verify`.

import { expect, test } from 'bun:test'
import { closeSync, openSync, readdirSync, readFileSync, rmSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { BATCH_HEADER_BYTES, batchBytesOf } from '../../../src/core/storage/record/index.ts'
import type { HealthReportView, TopicView } from '../../../src/edge/wire/index.ts'
import { readRecordNumbers } from '../archive/archived-topic.ts'
import { pollUntilTrue, runCliCombined } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { SKIPS_REPETITIONS } from '../../support/repetitions.ts'

const RECORD_COUNT = 300
const ALL_RECORD_NUMBERS = Array.from({ length: RECORD_COUNT }, (_, n) => n)
const WAIT_TIMEOUT_MS = 90_000
const BROKERS = [1, 2, 3]

test('no record is lost if each replica has a different corrupt batch, and topic verify repairs all replicas', async () => {
  await withTopic([], async (cluster, segments) => {
    const intact = segments(1).map((path) => readFileSync(path))
    for (const id of [3, 2, 1]) await cluster.stop(id)
    for (const id of BROKERS) flipBit(segments(id)[id - 1])
    await Promise.all(BROKERS.map((id) => cluster.startBroker(id)))
    await waitForFullIsr(cluster)
    expect(await readRecordNumbers(cluster.broker(1), 't')).toEqual(ALL_RECORD_NUMBERS)

    const verified = await verify(cluster)
    expect(verified.code, verified.output).toBe(0)
    for (const id of BROKERS) {
      expect(segments(id).map((path) => readFileSync(path))).toEqual(intact)
      expect(cluster.broker(id).output).toContain('log-repaired')
      expect(cluster.broker(id).output).not.toContain('replica-renewing')
    }
    await produce(cluster, RECORD_COUNT)
    expect((await readRecordNumbers(cluster.broker(2), 't')).length).toBe(RECORD_COUNT + 10)
  })
})

test('the background scrub repairs a corrupt batch on a follower that no client reads', async () => {
  await withTopic(['--scrub-interval-ms', '1000'], async (cluster, segments) => {
    const { partitions } = await cluster.broker(1).call<TopicView>('GET', '/v1/topics/t')
    const follower = BROKERS.find((id) => id !== partitions[0].leader)!
    const [path] = segments(follower)
    const intact = readFileSync(path)
    flipBit(path)
    const metrics = async (): Promise<string> => (await fetch(`${cluster.urlOf(follower)}/metrics`)).text()
    await pollUntilTrue(
      Date.now() + WAIT_TIMEOUT_MS,
      async () => /^naru_log_repairs_total 1$/m.test(await metrics()),
      100,
    )
    expect(readFileSync(path)).toEqual(intact)
    expect(await metrics()).toMatch(/^naru_scrub_bytes_total [1-9]/m)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () =>
      cluster.broker(follower).output.includes('scrub-completed'),
    )
    await produce(cluster, RECORD_COUNT)
  })
})

// This varies the first test of this file.
test.skipIf(SKIPS_REPETITIONS)(
  '"topic verify" exits with code 3 for a corrupt batch, and trimming is not recommended while an intact replica may return',
  async () => {
    await withTopic([], async (cluster, segments) => {
      await emptyCaches(cluster, [1, 2])
      await cluster.stop(3)
      for (const id of [1, 2]) flipBit(segments(id)[0])
      expect(await verify(cluster)).toMatchObject({ code: 3, output: expect.stringMatching(/ 3 +unavailable/) })
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await advice(cluster)) !== '', 100)
      expect(await advice(cluster)).not.toContain('naru topic trim')

      await cluster.startBroker(3)
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await verify(cluster)).code === 0, 200)
      await waitForFullIsr(cluster)
      expect(await readRecordNumbers(cluster.broker(1), 't')).toEqual(ALL_RECORD_NUMBERS)
    })
  },
)

test('the health report recommends trimming if a batch is corrupt on all replicas', async () => {
  await withTopic([], async (cluster, segments) => {
    await emptyCaches(cluster, BROKERS)
    for (const id of BROKERS) flipBit(segments(id)[1])
    expect(await verify(cluster)).toMatchObject({ code: 3, output: expect.stringContaining('3 of 3 replicas') })
    await pollUntilTrue(
      Date.now() + WAIT_TIMEOUT_MS,
      async () => (await advice(cluster)).includes('naru topic trim'),
      100,
    )
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const [{ leader, isr }] = (await cluster.broker(1).call<TopicView>('GET', '/v1/topics/t')).partitions
      return leader !== null && isr.length === 1
    })
  })
})

// This varies the first test of this file.
test.skipIf(SKIPS_REPETITIONS)(
  'a replica that has the only intact copy of a batch sends that batch to the other replicas before the replica is rebuilt',
  async () => {
    await withTopic([], async (cluster, segments) => {
      await emptyCaches(cluster, [1, 2])
      await cluster.stop(3)
      rmSync(segments(3)[0])
      for (const id of [1, 2]) flipBit(segments(id)[2])
      await cluster.startBroker(3)
      await pollUntilTrue(
        Date.now() + WAIT_TIMEOUT_MS,
        async () => cluster.broker(3).output.includes('replica-renewing'),
        100,
      )
      await waitForFullIsr(cluster)
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await verify(cluster)).code === 0, 200)
      for (const id of BROKERS) expect(await readRecordNumbers(cluster.broker(id), 't')).toEqual(ALL_RECORD_NUMBERS)
    })
  },
)

// This repeats the first test of this file on an internal topic.
test.skipIf(SKIPS_REPETITIONS)(
  'a group coordinator loads its offsets although every replica of its log has a corrupt batch',
  async () => {
    await withTopic([], async (cluster) => {
      const path = '/v1/groups/g/offsets'
      for (const nextOffset of [1, 2, 3, 4]) {
        await cluster.broker(1).call('PUT', path, { offsets: [{ topic: 't', partition: 0, nextOffset }] })
      }
      const { topicId } = await cluster.broker(1).call<TopicView>('GET', '/v1/topics/__groups')
      for (const id of [3, 2, 1]) await cluster.stop(id)
      for (const id of BROKERS) {
        const folder = join(cluster.folder, String(id), 'topics', topicId)
        const [segment] = new Bun.Glob('*/*.log').scanSync({ cwd: folder, absolute: true })
        const bytes = readFileSync(segment)
        let position = 0
        for (let batch = 0; batch < id; batch++) position += batchBytesOf(bytes, position)
        flipBit(segment, position + BATCH_HEADER_BYTES)
      }
      await Promise.all(BROKERS.map((id) => cluster.startBroker(id)))
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await fetch(cluster.urlOf(1) + path)).ok, 100)
      expect(await cluster.broker(1).call('GET', path)).toMatchObject({ offsets: [{ nextOffset: 4 }] })
      for (const id of BROKERS) expect(cluster.broker(id).output).not.toContain('groups-unreadable')
    })
  },
)

/** `segments` lists the first folder of a replica. Use it only before a repair, because a rebuilt replica gets a new folder. */
async function withTopic(
  flags: readonly string[],
  use: (cluster: ClusterProcesses, segments: (id: number) => string[]) => Promise<void>,
): Promise<void> {
  const run = async (cluster: ClusterProcesses): Promise<void> => {
    const settings = { partitions: 1, config: { segmentBytes: 64 * 1024 } }
    const { topicId } = await cluster.broker(1).call<TopicView>('PUT', '/v1/topics/t', settings)
    await waitForFullIsr(cluster)
    for (let first = 0; first < RECORD_COUNT; first += 10) await produce(cluster, first)
    await use(cluster, (id) => {
      const folder = join(cluster.folder, String(id), 'topics', topicId, '0')
      const names = readdirSync(folder).filter((name) => name.endsWith('.log'))
      return names.sort().map((name) => join(folder, name))
    })
  }
  await ClusterProcesses.run(3, run, flags)
}

/** A broker that still has a batch in its cache of recent writes can supply it, even if its file is corrupt. */
async function emptyCaches(cluster: ClusterProcesses, ids: readonly number[]): Promise<void> {
  for (const id of ids) {
    await cluster.stop(id)
    await cluster.startBroker(id)
    await waitForFullIsr(cluster)
  }
}

async function advice(cluster: ClusterProcesses): Promise<string> {
  const { findings } = await cluster.broker(1).call<HealthReportView>('GET', '/v1/health')
  return findings.flatMap(({ code, doNext }) => (code === 'damaged' ? [doNext] : [])).join('\n')
}

function produce(cluster: ClusterProcesses, first: number): Promise<unknown> {
  const records = Array.from({ length: 10 }, (_, i) => ({ value: { n: first + i, padding: 'x'.repeat(1_000) } }))
  return cluster.broker(1).produce('t', records)
}

function waitForFullIsr(cluster: ClusterProcesses): Promise<void> {
  return pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const [{ leader, isr }] = (await cluster.broker(1).call<TopicView>('GET', '/v1/topics/t')).partitions
    return leader !== null && isr.length === 3
  })
}

function flipBit(path: string, position = 25_000): void {
  const file = openSync(path, 'r+')
  writeSync(file, Uint8Array.of(readFileSync(path)[position] ^ 4), 0, 1, position)
  closeSync(file)
}

const verify = (cluster: ClusterProcesses) => runCliCombined('topic', 'verify', 't', '--server', cluster.urlOf(1))
