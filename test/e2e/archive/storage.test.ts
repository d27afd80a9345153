// Tests the archive on S3-compatible storage, including the broker's behaviour when the storage fails.

import { expect } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ArchiveStatusView } from '../../../src/edge/frontends/api/archive/index.ts'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { fakeClockEnvironment } from '../../support/fake-time.ts'
import { suiteRequiring, testRequiring } from '../../support/requirements.ts'
import { waitUntilArchived, fillArchivedTopic, readRecordNumbers } from './archived-topic.ts'
import {
  S3_TEST_BUCKET,
  type S3ProxyFault,
  S3_VALIDATES_CREDENTIALS,
  S3_TEST_CREDENTIALS,
  S3Server,
} from './s3-server.ts'

const { afterAll, afterEach, beforeAll, test } = suiteRequiring('python venv')

const WAIT_TIMEOUT_MS = 90_000
const DAY_MS = 24 * 60 * 60_000
const scratch = createScratchFolder('archive')
let storage: S3Server
let broker: BrokerProcess
const keyFile = join(scratch.folder, 'keys')

const formatKeyFile = (secret: string): string =>
  `AWS_ACCESS_KEY_ID=${S3_TEST_CREDENTIALS.accessKeyId}\nAWS_SECRET_ACCESS_KEY=${secret}\n`

const startOn = (data: string, archive: string, environment: Record<string, string> = {}): Promise<BrokerProcess> =>
  BrokerProcess.start({
    data: join(scratch.folder, data),
    environment,
    flags: [
      '--archive',
      archive,
      '--archive-endpoint',
      storage.endpoint,
      '--archive-key-file',
      keyFile,
      '--archive-cache-bytes',
      String(16 << 20),
    ],
  })
const start = (): Promise<BrokerProcess> => startOn('data', `s3://${S3_TEST_BUCKET}/naru`)

beforeAll(async () => {
  writeFileSync(keyFile, formatKeyFile(S3_TEST_CREDENTIALS.secretAccessKey), { mode: 0o600 })
  storage = await S3Server.start()
  broker = await start()
})

afterAll(async () => {
  await broker?.kill()
  await storage?.stop()
  scratch.remove()
})

afterEach(() => {
  storage.fault = 'none'
})

/** Number of records in the `history` topic. */
let recordCount = 0

const range = (end: number): number[] => Array.from({ length: end }, (_, n) => n)

/** Waits until `naru archive status` and the metrics report `state`, and the status line contains `why`. */
async function waitForArchiveState(
  of: BrokerProcess,
  state: ArchiveStatusView['brokers'][number]['state'],
  why: string,
): Promise<void> {
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const command = Bun.spawn([binaryPath(), 'archive', 'status', '--server', of.url], { stdout: 'pipe' })
    const line = (await new Response(command.stdout).text()).split('\n')[1] ?? ''
    const metrics = await (await fetch(`${of.url}/metrics`)).text()
    return (
      line.includes(` ${state} `) && line.includes(why) && metrics.includes(`naru_archive_state{state="${state}"} 1`)
    )
  })
}

/**
 * Asserts that reads of archived records fail with a retryable error while new records can still be produced and read.
 */
async function expectOnlyLocalRecordsAvailable(): Promise<void> {
  recordCount = await fillArchivedTopic(broker, 'history', recordCount, 500)
  const old = await fetch(`${broker.url}/v1/topics/history/records?from=earliest`)
  expect(old.status).toBe(503)
  expect(await old.json()).toMatchObject({ code: 'archive-unavailable', retryable: true, outcome: 'none' })
  const path = `/v1/topics/history/partitions/0/records?from=${recordCount - 1}`
  const latest = await broker.call<{ records: { value: { n: number } }[] }>('GET', path)
  expect(latest.records.map(({ value }) => value.n)).toEqual([recordCount - 1])
}

test('records are uploaded to the bucket, deleted from disk and then served from the bucket', async () => {
  recordCount = await fillArchivedTopic(broker, 'history', 0, 2_000)
  await waitUntilArchived(broker, 'history', 1_000)
  expect((await storage.objects()).some((name) => name.startsWith('naru/topics/'))).toBe(true)
  expect(await readRecordNumbers(broker, 'history')).toEqual(range(recordCount))
  await waitForArchiveState(broker, 'ok', '')
})

test.each<[S3ProxyFault, 'refused' | 'unavailable', string]>([
  ['slow-down', 'unavailable', 'SlowDown'],
  ['cut', 'unavailable', ''],
  ['forbidden', 'refused', 'InvalidAccessKeyId'],
  ['skewed', 'refused', 'RequestTimeTooSkewed'],
])(
  'reports the storage fault %s, rejects archive reads while it lasts and loses no records',
  async (fault, state, why) => {
    // Restart the broker to clear its archive cache.
    await broker.kill()
    storage.fault = fault
    broker = await start()
    await expectOnlyLocalRecordsAvailable()
    await waitForArchiveState(broker, state, why)
    storage.fault = 'none'
    expect(await readRecordNumbers(broker, 'history')).toEqual(range(recordCount))
    await waitForArchiveState(broker, 'ok', '')
    expect(broker.output).not.toContain(S3_TEST_CREDENTIALS.secretAccessKey)
  },
)

test('reports the archive as unavailable rather than corrupt if the storage ignores range requests', async () => {
  await broker.kill()
  storage.fault = 'no-ranges'
  broker = await start()
  await expectOnlyLocalRecordsAvailable()
})

test('if the bucket is emptied, the broker reports it and fails archive reads instead of skipping records, until the objects are restored', async () => {
  await waitUntilArchived(broker, 'history', recordCount - 400)
  await broker.kill()
  const objects = new Map<string, Uint8Array>()
  for (const name of await storage.objects()) {
    objects.set(name, await storage.client.file(name).bytes())
    await storage.client.delete(name)
  }
  broker = await start()
  await expectOnlyLocalRecordsAvailable()
  await waitForArchiveState(broker, 'emptied', '')
  for (const [name, bytes] of objects) await storage.client.write(name, bytes)
  expect(await readRecordNumbers(broker, 'history')).toEqual(range(recordCount))
  await waitForArchiveState(broker, 'ok', '')
})

test('reports a truncated archive object as corrupt and does not serve it', async () => {
  await broker.kill()
  const [object] = (await storage.objects()).filter((name) => name.startsWith('naru/topics/')).sort()
  const bytes = await storage.client.file(object).bytes()
  await storage.client.write(object, bytes.subarray(0, bytes.length >> 1))
  broker = await start()
  const old = await fetch(`${broker.url}/v1/topics/history/records?from=earliest`)
  expect(await old.json()).toMatchObject({ code: 'damaged', offset: 0 })
  const { topicId } = await broker.call<{ topicId: string }>('GET', '/v1/topics/history')
  const verified = await broker.call('POST', '/v1/archive/verify', { topic: 'history', partition: 0 })
  expect(verified).toMatchObject({ damaged: [object.replace('naru/', '')] })
  expect(object).toContain(topicId)
  await storage.client.write(object, bytes)
  expect(await readRecordNumbers(broker, 'history')).toEqual(range(recordCount))
})

/**
 * Starts a new broker with a faulty archive setup. Asserts that it serves produce and fetch requests and reports why it
 * cannot archive.
 */
async function expectArchiveRejectedAtStartup(
  data: string,
  archive: string,
  why: string,
  environment: Record<string, string> = {},
): Promise<void> {
  const other = await startOn(data, archive, environment)
  try {
    await fillArchivedTopic(other, 'here', 0, 1_000)
    await waitForArchiveState(other, 'refused', why)
    expect((await readRecordNumbers(other, 'here')).length).toBe(1_000)
  } finally {
    await other.kill()
  }
}

test('keeps serving records and reports NoSuchBucket if the bucket does not exist', () =>
  expectArchiveRejectedAtStartup('no-bucket', 's3://no-such-bucket', 'NoSuchBucket'))

// The next two tests need a server that validates requests, which `scripts/nightly` selects.
if (S3_VALIDATES_CREDENTIALS)
  test('keeps serving records and reports SignatureDoesNotMatch if the S3 secret is wrong', async () => {
    writeFileSync(keyFile, formatKeyFile('wrong'))
    await expectArchiveRejectedAtStartup('wrong-key', `s3://${S3_TEST_BUCKET}/other`, 'SignatureDoesNotMatch')
    writeFileSync(keyFile, formatKeyFile(S3_TEST_CREDENTIALS.secretAccessKey))
  })

if (S3_VALIDATES_CREDENTIALS)
  testRequiring('faketime')(
    'keeps serving records and reports RequestTimeTooSkewed if the broker clock is a day ahead',
    () =>
      expectArchiveRejectedAtStartup(
        'skewed',
        `s3://${S3_TEST_BUCKET}/ahead`,
        'RequestTimeTooSkewed',
        fakeClockEnvironment(Date.now() + DAY_MS),
      ),
  )
