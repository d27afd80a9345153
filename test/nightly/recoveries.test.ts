// Follows the recovery and backup procedures on real brokers, together with the features that store offsets. The
// simulations check the same rules for many more histories, but without the commands and the HTTP API.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { produceNumberedRecords, readRecordNumbers, waitUntilArchived } from '../e2e/archive/archived-topic.ts'
import { backupJson } from '../e2e/backup/support.ts'
import {
  BrokerProcess,
  createScratchFolder,
  pollUntilTrue,
  runCliCombined,
  waitUntil,
} from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'
import { findFreePort } from '../support/free-port.ts'

const SMALL_SEGMENTS = { segmentBytes: 64 * 1024 }
const ARCHIVED = { ...SMALL_SEGMENTS, archive: 'copy', retentionBytes: 0 }
const QUEUE = '/v1/topics/t/queues/q'

let scratch: ReturnType<typeof createScratchFolder>
const started: BrokerProcess[] = []

beforeEach(() => void (scratch = createScratchFolder('recoveries')))
afterEach(async () => {
  await Promise.all(started.splice(0).map((broker) => broker.kill()))
  scratch.remove()
})

const inScratch = (name: string): string => join(scratch.folder, name)
const archiveFlags = (): string[] => ['--archive', `file://${inScratch('archive')}`]
const range = (from: number, count: number): number[] => Array.from({ length: count }, (_, i) => from + i)

async function startBroker(name: string, flags: string[] = []): Promise<BrokerProcess> {
  const broker = BrokerProcess.spawn({ data: inScratch(name), flags })
  started.push(broker)
  await broker.ready()
  return broker
}

/** Runs a command that must succeed, and returns its output. */
async function naru(broker: BrokerProcess, command: string): Promise<string> {
  const { code, output } = await runCliCombined(...command.split(' '), '--server', broker.url)
  expect([code, output]).toEqual([0, output])
  return output
}

/** Creates the topic `t` with its only replica on broker 3. */
async function createOnThirdBroker(broker: BrokerProcess, config: object): Promise<void> {
  await broker.call('PUT', '/v1/topics/t', { partitions: 1, replicationFactor: 1, config })
  await naru(broker, 'cluster reassign t 0 3 --wait 1m')
}

async function destroy(cluster: ClusterProcesses, id: number): Promise<void> {
  await cluster.kill(id)
  rmSync(join(cluster.folder, `${id}`), { recursive: true })
}

/** Receives and acknowledges at least `count` jobs, and returns their numbers. */
async function finishJobs(broker: BrokerProcess, count: number): Promise<number[]> {
  const numbers: number[] = []
  await waitUntil(async () => {
    const { records } = await broker.call('POST', `${QUEUE}/receive?limit=1000&wait=1s`)
    numbers.push(...records.map(({ value }) => value.n))
    await broker.call('POST', `${QUEUE}/ack`, { receipts: records.map(({ receipt }) => receipt) })
    return numbers.length >= count
  })
  return numbers
}

/** Restores the backup into a new broker. Returns the broker and the number of records in the summary. */
async function restore(): Promise<[BrokerProcess, number]> {
  const target = await startBroker('restored')
  return [target, (await backupJson('restore', inScratch('backup'), '--server', target.url)).records]
}

const backUp = (broker: BrokerProcess) => backupJson('create', inScratch('backup'), '--server', broker.url)

test('after recover-quorum loses the only replica of an archived topic, the topic resumes at its archive', () =>
  ClusterProcesses.run(
    3,
    async (cluster) => {
      await createOnThirdBroker(cluster.broker(1), ARCHIVED)
      await produceNumberedRecords(cluster.broker(1), 't', 0, 500)
      await waitUntilArchived(cluster.broker(1), 't', 250)
      await Promise.all([cluster.kill(1), destroy(cluster, 2), destroy(cluster, 3)])
      const data = join(cluster.folder, '1')
      expect((await runCliCombined('cluster', 'recover-quorum', '--accept-data-loss', '--data', data)).code).toBe(0)
      const survivor = await cluster.startBroker(1)
      await produceNumberedRecords(survivor, 't', 1_000, 500)
      const [{ resumedAt }] = (await survivor.call('GET', '/v1/topics/t')).partitions[0].losses
      expect(resumedAt).toBeGreaterThanOrEqual(250)
      await waitUntilArchived(survivor, 't', resumedAt + 250)
      expect(await readRecordNumbers(survivor, 't')).toEqual([...range(0, resumedAt), ...range(1_000, 500)])
      await naru(survivor, 'archive verify')
    },
    archiveFlags(),
  ))

test('while a recovered partition waits for its archive, writes fail and the health report names the archive', () =>
  ClusterProcesses.run(
    3,
    async (cluster) => {
      const broker = cluster.broker(1)
      await createOnThirdBroker(broker, ARCHIVED)
      await produceNumberedRecords(broker, 't', 0, 500)
      await waitUntilArchived(broker, 't', 250)
      await destroy(cluster, 3)
      renameSync(inScratch('archive'), inScratch('unmounted'))
      writeFileSync(inScratch('archive'), '')
      await naru(broker, 'cluster replace 3 --accept-data-loss')
      await waitUntil(async () =>
        (await broker.call('GET', '/v1/health')).findings.some(
          ({ code, what }) => code === 'partitions-offline' && /^Topic t .* archive/.test(what),
        ),
      )
      expect((await broker.tryProduce('t', 'early')).status).toBe(503)
      rmSync(inScratch('archive'))
      renameSync(inScratch('unmounted'), inScratch('archive'))
      await produceNumberedRecords(broker, 't', 1_000, 250)
      const [{ resumedAt }] = (await broker.call('GET', '/v1/topics/t')).partitions[0].losses
      expect(resumedAt).toBeGreaterThanOrEqual(250)
      expect(await readRecordNumbers(broker, 't')).toEqual([...range(0, resumedAt), ...range(1_000, 250)])
    },
    archiveFlags(),
  ))

test('a queue whose coordinator restarts after the only replica was replaced delivers every new job', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const produce = (numbers: number[]) =>
      cluster.broker(1).produce(
        't',
        numbers.map((n) => ({ value: { n } })),
      )
    await createOnThirdBroker(cluster.broker(1), {})
    await cluster.broker(1).call('PUT', QUEUE, {})
    await produce(range(0, 50))
    await finishJobs(cluster.broker(1), 50)
    await destroy(cluster, 3)
    await naru(cluster.broker(1), 'cluster replace 3 --accept-data-loss')
    await cluster.startBroker(3)
    await naru(cluster.broker(1), 'cluster health --cluster-only --wait 1m')
    await Promise.all([1, 2, 3].map((id) => cluster.kill(id)))
    await Promise.all([1, 2, 3].map((id) => cluster.startBroker(id)))
    await produce(range(100, 80))
    expect(await finishJobs(cluster.broker(1), 80)).toEqual(range(100, 80))
  }))

test('with a dead job, the documented replacement of a broker ends, and a wait for full health names the job', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const broker = cluster.broker(1)
    await broker.call('PUT', '/v1/topics/t', { partitions: 1 })
    await broker.call('PUT', QUEUE, { attemptsMax: 1 })
    await broker.produce('t', [{ value: 'job' }])
    const { records } = await broker.call('POST', `${QUEUE}/receive?wait=20s`)
    await broker.call('POST', `${QUEUE}/nack`, { receipts: [records[0].receipt] })
    await destroy(cluster, 3)
    await naru(broker, 'cluster replace 3')
    await cluster.startBroker(3)
    await naru(broker, 'cluster health --cluster-only --wait 2m')
    expect(await broker.cli('cluster', 'health', '--wait', '15s')).toMatchObject({
      code: 3,
      err: expect.stringMatching(/waiting: Queue q of topic t has 1 dead record .* add --cluster-only/),
    })
  }))

test('a new cluster survives the loss of its controller as soon as its brokers are ready', async () => {
  writeFileSync(inScratch('secret'), 'a secret of this cluster only', { mode: 0o600 })
  const ports = range(0, 3).map(() => findFreePort())
  const seeds = ports.map((port) => `127.0.0.1:${port}`).join()
  const shared = ['--seeds', seeds, '--cluster-secret-file', inScratch('secret')]
  const brokers = await Promise.all(
    ports.map((port, i) => startBroker(`${i + 1}`, [...shared, '--node-id', `${i + 1}`, '--port', `${port}`])),
  )
  await brokers[0].produce('t', [{ value: 'first' }])
  const { controller } = await brokers[0].call('GET', '/v1/cluster')
  await brokers[controller - 1].kill()
  const survivor = brokers[controller % 3]
  await waitUntil(async () => (await survivor.tryProduce('other', 'second')).ok)
  await waitUntil(async () => (await survivor.readValues('t')).join() === 'first')
})

test('a restore keeps the archived records of a topic that no longer archives', async () => {
  const source = await startBroker('source', archiveFlags())
  await source.call('PUT', '/v1/topics/t', { partitions: 1, config: ARCHIVED })
  await produceNumberedRecords(source, 't', 0, 750)
  await waitUntilArchived(source, 't', 500)
  await naru(source, 'topic alter t --config archive=off')
  await backUp(source)
  const [target, count] = await restore()
  // Retention has run once it has deleted the records of a newer topic.
  await target.call('PUT', '/v1/topics/brief', { partitions: 1, config: { ...SMALL_SEGMENTS, retentionBytes: 0 } })
  await produceNumberedRecords(target, 'brief', 0, 750)
  await waitUntil(async () => (await target.call('GET', '/v1/topics/brief')).partitions[0].logStartOffset > 0)
  expect([count, await readRecordNumbers(target, 't')]).toEqual([750, range(0, 750)])
})

test('a key that was deleted and compacted away stays deleted in a backup that is taken after its partition moved', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const broker = cluster.broker(1)
    const keysOn = async (one: BrokerProcess) => [...new Set((await one.readAll('t')).map(({ key }) => key))]
    await createOnThirdBroker(broker, { ...SMALL_SEGMENTS, cleanup: 'compact', deleteRetentionMs: 0 })
    await broker.produce('t', [{ key: 'deleted', value: 'old' }])
    await broker.produce('t', [{ key: 'kept', value: 'old' }])
    await backUp(broker)
    await broker.produce('t', [{ key: 'deleted', tombstone: true }])
    await pollUntilTrue(
      Date.now() + 120_000,
      async () => {
        await broker.produce('t', [{ key: 'padding', value: 'x'.repeat(33_000) }])
        return !(await keysOn(broker)).includes('deleted')
      },
      500,
    )
    // With larger segments, the new replica has no closed segment, so it never compacts.
    await naru(broker, 'topic alter t --config segmentBytes=67108864')
    await naru(broker, 'cluster reassign t 0 2 --wait 1m')
    await backUp(broker)
    expect(await keysOn((await restore())[0])).toEqual(['kept', 'padding'])
  }))

test('a restore does not count the records that were trimmed between two backups', async () => {
  const source = await startBroker('source')
  await source.call('PUT', '/v1/topics/t', { partitions: 1 })
  await produceNumberedRecords(source, 't', 0, 250)
  await backUp(source)
  await naru(source, 'topic trim t --partition 0 --before 90 --yes')
  await backUp(source)
  const [target, count] = await restore()
  expect([count, await readRecordNumbers(target, 't')]).toEqual([160, range(90, 160)])
})
