// Tests `naru backup` against standalone brokers: the restored state, incremental runs, interruptions and bad storage.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { cpSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { hasValidSignature, PushEndpoint } from '../../support/push-endpoint.ts'
import { SmallVolume } from '../../support/small-volume.ts'
import { TEST_TIMEOUT_MS } from '../../support/test-timeout.ts'
import { S3_TEST_BUCKET, S3_TEST_CREDENTIALS, S3Server } from '../archive/s3-server.ts'
import { backupJson, listFiles, readTopic, runBackup, spawnBackup, startProxy } from './support.ts'

const scratch = createScratchFolder('backup')
const inScratch = (name: string): string => join(scratch.folder, name)
const brokers: BrokerProcess[] = []
/** A complete backup of `source`. Tests change only copies of it. */
const complete = inScratch('complete')
let source: BrokerProcess
let apiKey: string

async function startBroker(name: string, ...flags: string[]): Promise<BrokerProcess> {
  const broker = await BrokerProcess.start({ data: inScratch(`data-${name}`), flags })
  brokers.push(broker)
  return broker
}

function produce(broker: BrokerProcess, topic: string, values: readonly unknown[], query = ''): Promise<unknown> {
  return broker.call(
    'POST',
    `/v1/topics/${topic}/records${query}`,
    values.map((value) => ({ value })),
  )
}

async function readValues(broker: BrokerProcess, topic: string): Promise<unknown[]> {
  return (await readTopic(broker, topic)).map(({ value }) => value)
}

beforeAll(async () => {
  source = await startBroker('source', '--topic-defaults', 'retentionMs=-1')
  await source.call('PUT', '/v1/topics/orders', { config: { recordBytesMax: 500_000 } })
  await produce(source, 'orders', ['trimmed', 'done', 'dead', 'new'])
  await source.call('POST', '/v1/topics/orders/trim', { partition: 0, beforeOffset: 1 })
  await produce(source, 'large', ['x'.repeat(300_000)])
  const queue = '/v1/topics/orders/queues/jobs'
  await source.call('PUT', queue, { attemptsMax: 1, deadLetter: null })
  const { records } = await source.call<{ records: { receipt: string }[] }>('POST', `${queue}/receive?limit=2&wait=30s`)
  await source.call('POST', `${queue}/ack`, { receipts: [records[0].receipt] })
  await source.call('POST', `${queue}/nack`, { receipts: [records[1].receipt] })
  await source.call('PUT', '/v1/groups/billing/offsets', {
    offsets: [{ topic: 'orders', partition: 0, nextOffset: 2 }],
  })
  await produce(source, 'orders', ['later'], '?delay=1h')
  await source.call('PUT', '/v1/schedules/yearly', { cron: '0 0 29 2 *', topic: 'orders', record: { value: 1 } })
  const grants = [{ actions: ['operate'], cluster: true }]
  ;({ key: apiKey } = await source.call<{ key: string }>('POST', '/v1/keys', { name: 'operator', grants }))
  await backupJson('create', complete, '--server', source.url, '--keep', '0')
})

afterAll(async () => {
  await Promise.all(brokers.map((broker) => broker.kill()))
  scratch.remove()
})

async function expectSameState(restored: BrokerProcess): Promise<void> {
  expect(await readTopic(restored, 'orders')).toEqual(await readTopic(source, 'orders'))
  for (const path of [
    'topics/orders/queues/jobs',
    'topics/orders/scheduled',
    'groups/billing/offsets',
    'schedules',
    'keys',
  ]) {
    // The receivers of a queue and its pace are not stored.
    const stored = async (broker: BrokerProcess): Promise<object> => {
      const described = await broker.call<object>('GET', `/v1/${path}`)
      const pace = { limitedBy: null, limitDetail: null, waitMs: null, runMs: null }
      return { ...described, ...pace, receivers: null, receiverCount: null, isUnattended: null }
    }
    expect(await stored(restored)).toEqual(await stored(source))
  }
  expect(await restored.call('GET', '/v1/topics/orders')).toMatchObject({
    config: { recordBytesMax: { value: 500_000 }, retentionMs: { value: -1 } },
    partitions: [{ logStartOffset: 1, highWatermark: 4 }],
  })
  const received = await restored.call('POST', '/v1/topics/orders/queues/jobs/receive?wait=30s')
  expect(received).toMatchObject({ records: [{ value: 'new' }] })
}

test('after an interrupted restore, the topics reject writes until a second run restores all state', async () => {
  const target = await startBroker('resumed')
  let appends = 0
  using proxy = startProxy(target, async (_, { pathname }) => {
    return pathname === '/v1/backup/batches' && ++appends > 20 ? new Response('gone', { status: 500 }) : null
  })
  const interrupted = await runBackup('restore', complete, '--server', proxy.url.href)
  expect(interrupted).toMatchObject({ code: 1, stderr: expect.stringContaining('run the same command again') })
  await expect(produce(target, 'orders', ['too early'], '?timeout=100ms')).rejects.toThrow('503')
  for (const [method, path, body] of [
    ['POST', '/v1/topics/orders/records', { value: 1 }],
    ['POST', '/v1/topics/orders/records?delay=1s', { value: 1 }],
    ['POST', '/v1/records', { records: [{ topic: 'orders', value: 1 }] }],
    ['PUT', '/v1/topics/orders/queues/early', {}],
    ['PUT', '/v1/groups/early/members/m', { topics: ['orders'] }],
  ] as const)
    await expect(target.call(method, path, body)).rejects.toThrow(
      'restore of a backup into this cluster has not finished',
    )
  const health = async (): Promise<string> => JSON.stringify(await target.call('GET', '/v1/health'))
  expect(await health()).toContain('restore-unfinished')
  const backedUp = await runBackup('create', inScratch('half'), '--server', target.url)
  expect(backedUp).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('restore into this cluster has not finished'),
  })

  await backupJson('restore', complete, '--server', target.url)
  await expectSameState(target)
  expect(await health()).not.toContain('restore-unfinished')

  const repeated = await runBackup('restore', complete, '--server', target.url)
  expect(repeated).toMatchObject({ code: 1, stderr: expect.stringMatching(/^naru: .*this cluster is not empty.*\n$/) })
  const overwriting = await runBackup('create', complete, '--server', target.url)
  expect(overwriting).toMatchObject({ code: 1, stderr: expect.stringContaining('has a backup of another cluster') })
})

test('restored API keys work, and a key without the backup permission cannot take a backup', async () => {
  const [admin, operator] = [inScratch('admin.key'), inScratch('operator.key')]
  writeFileSync(admin, Bun.spawnSync([binaryPath(), 'key', 'new']).stdout, { mode: 0o600 })
  writeFileSync(operator, apiKey, { mode: 0o600 })
  const target = await startBroker('protected', '--admin-key-file', admin)
  await backupJson('restore', complete, '--server', target.url, '--key-file', admin)
  expect((await fetch(`${target.url}/v1/topics/orders`)).status).toBe(401)
  const denied = await runBackup('create', inScratch('denied'), '--server', target.url, '--key-file', operator)
  expect(denied).toMatchObject({ code: 4, stderr: expect.stringContaining('does not have the backup permission') })
})

test('the backup of a broker that required keys is restored without keys only after --access open', async () => {
  const [admin, backup] = [inScratch('closed.key'), inScratch('closed')]
  writeFileSync(admin, Bun.spawnSync([binaryPath(), 'key', 'new']).stdout, { mode: 0o600 })
  const original = await startBroker('closed', '--admin-key-file', admin)
  const headers = { authorization: `Bearer ${readFileSync(admin, 'utf8').trim()}` }
  await fetch(`${original.url}/v1/topics/orders/records`, { method: 'POST', headers, body: 'private' })
  await backupJson('create', backup, '--server', original.url, '--key-file', admin)

  const unstated = await startBroker('opened')
  for (const flags of [['--dry-run'], []]) {
    const refused = await runBackup('restore', backup, '--server', unstated.url, ...flags)
    expect(refused).toMatchObject({ code: 1, stderr: expect.stringMatching(/--admin-key-file.*--access open/) })
  }
  expect((await fetch(`${unstated.url}/v1/topics/orders`)).status).toBe(404)
  await unstated.stop()
  const open = await startBroker('opened', '--access', 'open')
  await backupJson('restore', backup, '--server', open.url)
  expect(await readValues(open, 'orders')).toEqual(['private'])
})

test('a restored queue stays paused, and then pushes its remaining records with the original secret and headers', async () => {
  using endpoint = new PushEndpoint()
  const original = await startBroker('pushing')
  const queue = '/v1/topics/events/queues/forward'
  const push = { url: `${endpoint.url}/hook`, headers: { 'x-key': 'header-token' } }
  const { secret } = (await original.call<{ push: { secret: string } }>('PUT', queue, { push })).push
  const waitForCompleted = (broker: BrokerProcess, count: number): Promise<void> =>
    pollUntilTrue(Date.now() + 30_000, async () => {
      return (await broker.call<{ completed: number }>('GET', queue)).completed >= count
    })
  await produce(original, 'events', ['before'])
  await waitForCompleted(original, 1)
  await original.call('POST', `${queue}/pause`)
  await produce(original, 'events', ['pending'])
  await backupJson('create', inScratch('pushing'), '--server', original.url)

  const restored = await startBroker('pushing-restored')
  await backupJson('restore', inScratch('pushing'), '--server', restored.url)
  expect(await restored.call('GET', queue)).toMatchObject({ paused: true, push: { url: push.url } })
  await restored.call('POST', `${queue}/resume`)
  await waitForCompleted(restored, 2)
  expect(
    endpoint.requests.map((request) => [
      String(request.body),
      request.headers['x-key'],
      hasValidSignature(request, secret),
    ]),
  ).toEqual([
    ['"before"', 'header-token', true],
    ['"pending"', 'header-token', true],
  ])
})

test('backup verify and restore report a flipped bit in any backup file, and nothing is restored to the cluster', async () => {
  const target = await startBroker('untouched')
  const copy = inScratch('flipped')
  cpSync(complete, copy, { recursive: true })
  const flip = (file: string): void => {
    const bytes = readFileSync(file)
    bytes[bytes.length >> 1] ^= 1
    writeFileSync(file, bytes)
  }
  const expectReported = async (files: readonly string[]): Promise<void> => {
    for (const args of [
      ['verify', copy],
      ['restore', copy, '--server', target.url],
    ]) {
      const { code, stderr } = await runBackup(...args)
      expect(code).toBe(3)
      for (const file of files)
        expect(stderr).toMatch(new RegExp(`${basename(file)} .*is corrupt|${basename(file)} is corrupt`))
    }
  }
  const manifest = join(copy, 'naru-backup.manifest')
  const dataFiles = listFiles(copy).filter((file) => file !== manifest)
  // Count topics instead of files. A random topic id decides whether the delayed record and the schedule share a
  // partition of `__schedules`.
  expect(new Set(dataFiles.map((file) => dirname(dirname(file)))).size).toBe(5)
  expect(new Set(listFiles(complete).map((file) => statSync(file).mode & 0o777))).toEqual(new Set([0o600]))
  dataFiles.forEach(flip)
  await expectReported(dataFiles)
  flip(manifest)
  await expectReported([manifest])
  expect(await target.call('GET', '/v1/topics')).toMatchObject({ topics: [] })
})

test('a backup whose process is killed is reported as incomplete, and the earlier backup stays intact', async () => {
  const broker = await startBroker('killed')
  const location = inScratch('killed')
  const killAtFirstRead = async (): Promise<void> => {
    await produce(broker, 't', ['record'])
    using proxy = startProxy(broker, async (method) => {
      if (method === 'GET') run.kill()
      return null
    })
    const run = spawnBackup('create', location, '--server', proxy.url.href)
    await run.result
  }
  await killAtFirstRead()
  expect(await runBackup('verify', location)).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('is incomplete'),
  })
  await backupJson('create', location, '--server', broker.url)
  await killAtFirstRead()
  expect(await runBackup('verify', location)).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('1 topic with 1 record '),
    stderr: expect.stringContaining('a later backup'),
  })
})

test('an incremental backup copies only new records, and handles late transaction commits, recreated topics and a rolled-back log', async () => {
  const location = inScratch('incremental')
  let broker = await startBroker('incremental')
  await produce(broker, 'large', ['x'.repeat(200_000)])
  for (const topic of ['recreated', 'rolled-back']) await produce(broker, topic, ['first'])
  await broker.stop()
  cpSync(inScratch('data-incremental'), inScratch('data-older'), { recursive: true })
  broker = await startBroker('incremental')
  await produce(broker, 'rolled-back', ['lost'])
  await backupJson('create', location, '--server', broker.url)
  expect(await backupJson('create', location, '--server', broker.url)).toMatchObject({ copiedBytes: 0, records: 4 })
  await broker.kill()

  broker = await startBroker('older')
  await produce(broker, 'rolled-back', ['second', 'third'])
  await produce(broker, 'late', ['before'])
  const options = { timeoutMs: TEST_TIMEOUT_MS }
  const { transaction } = await broker.call<{ transaction: string }>('POST', '/v1/transactions', options)
  await produce(broker, 'late', ['in the transaction'], `?transaction=${transaction}`)
  await produce(broker, 'late', ['behind the transaction'])
  expect(await backupJson('create', location, '--server', broker.url)).toMatchObject({ records: 7 })
  await broker.call('POST', `/v1/transactions/${transaction}/commit`)

  // Recreate a topic after the cut, which forces the run to take a second one.
  let recreation: Promise<unknown> | null = null
  using proxy = startProxy(broker, async (method) => {
    if (method !== 'GET') return null
    await (recreation ??= broker.call('DELETE', '/v1/topics/recreated').then(async () => {
      await broker.call('PUT', '/v1/topics/recreated', {})
      await produce(broker, 'recreated', ['again'])
    }))
    return null
  })
  const last = await backupJson('create', location, '--server', proxy.url.href, '--keep', '0')
  expect(last.copiedBytes).toBeLessThan(10_000)
  expect(listFiles(join(location, 'batches')).reduce((sum, file) => sum + statSync(file).size, 0)).toBe(last.bytes)

  const target = await startBroker('incremental-target')
  await backupJson('restore', location, '--server', target.url)
  for (const topic of ['large', 'late', 'recreated', 'rolled-back']) {
    expect(await readTopic(target, topic)).toEqual(await readTopic(broker, topic))
  }
  expect(await readValues(target, 'late')).toEqual(['before', 'in the transaction', 'behind the transaction'])
})

test('a restore discards an open transaction with its offsets, and --keep-expired keeps expired records', async () => {
  const location = inScratch('open')
  const [broker, target] = await Promise.all([startBroker('open'), startBroker('open-target')])
  await produce(broker, 't', ['before'])
  await broker.call('PUT', '/v1/topics/brief', { config: { retentionMs: 1_000 } })
  await broker.call('PUT', '/v1/groups/g/offsets', { offsets: [{ topic: 't', partition: 0, nextOffset: 0 }] })
  const options = { timeoutMs: TEST_TIMEOUT_MS }
  const { transaction } = await broker.call<{ transaction: string }>('POST', '/v1/transactions', options)
  await produce(broker, 't', ['undecided'], `?transaction=${transaction}`)
  const offsets = [{ topic: 't', partition: 0, nextOffset: 1 }]
  await broker.call('POST', `/v1/transactions/${transaction}/offsets`, { group: 'g', offsets })
  await produce(broker, 't', ['after'])
  await backupJson('create', location, '--server', broker.url)
  await backupJson('restore', location, '--server', target.url, '--keep-expired')
  expect(await readTopic(target, 't')).toMatchObject([
    { offset: 0, value: 'before' },
    { offset: 2, value: 'after' },
  ])
  expect(await target.call('GET', '/v1/groups/g/offsets')).toMatchObject({
    offsets: [{ nextOffset: 0, pending: null }],
  })
  expect(await target.call('GET', '/v1/topics/brief')).toMatchObject({ config: { retentionMs: { value: -1 } } })
})

test('the next backup run copies a file again if it is missing from the backup', async () => {
  const copy = inScratch('missing')
  cpSync(complete, copy, { recursive: true })
  rmSync(listFiles(join(copy, 'batches'))[0])
  expect(await runBackup('verify', copy)).toMatchObject({ code: 3, stderr: expect.stringContaining('is missing') })
  await backupJson('create', copy, '--server', source.url)
  expect(await runBackup('verify', copy)).toMatchObject({ code: 0, stderr: '' })
})

test('a backup prints one error line and exits with code 1 if its location is not writable or the disk is full', async () => {
  const expectFailure = async (location: string, why: string): Promise<void> => {
    const stderr = expect.stringMatching(new RegExp(`^naru: cannot .*${location}: ${why}\n$`))
    expect(await runBackup('create', location, '--server', source.url)).toEqual({ code: 1, stdout: '', stderr })
  }
  await expectFailure(join(complete, 'naru-backup.manifest'), 'the path is not a folder')
  const volume = new SmallVolume(128 * 1024)
  try {
    // Mounting the volume requires root.
    if (!volume.isMounted) return
    await expectFailure(volume.folder, 'the disk is full')
    expect(await runBackup('verify', volume.folder)).toMatchObject({ code: 3 })
    Bun.spawnSync(['mount', '-o', 'remount,ro', volume.folder])
    await expectFailure(volume.folder, 'the file system is read-only')
  } finally {
    volume.end()
  }
})

test('a backup to a mistyped S3 URL warns that it is stored in a folder', async () => {
  const create = Bun.$`${binaryPath()} backup create s3:/bucket/naru --server ${source.url}`
  const { stderr } = await create.cwd(scratch.folder).quiet()
  expect(String(stderr)).toContain('not stored in S3')
  expect(listFiles(inScratch('s3:/bucket/naru'))).not.toEqual([])
})

test('a backup in S3 is incremental, survives throttling and restores all state', async () => {
  const [s3, target] = await Promise.all([S3Server.start(), startBroker('from-s3')])
  try {
    const keyFile = inScratch('s3.key')
    const { accessKeyId, secretAccessKey } = S3_TEST_CREDENTIALS
    writeFileSync(keyFile, `AWS_ACCESS_KEY_ID=${accessKeyId}\nAWS_SECRET_ACCESS_KEY=${secretAccessKey}\n`, {
      mode: 0o600,
    })
    const where = [`s3://${S3_TEST_BUCKET}/nightly`, '--s3-endpoint', s3.endpoint, '--s3-key-file', keyFile]
    s3.fault = 'forbidden'
    const denied = await runBackup('create', ...where, '--server', source.url)
    expect(denied).toMatchObject({ code: 1, stderr: expect.stringMatching(/^naru: .*InvalidAccessKeyId.*\n$/) })
    s3.fault = 'slow-down'
    const requests = s3.requests
    const throttled = backupJson('create', ...where, '--server', source.url)
    await pollUntilTrue(Date.now() + 30_000, async () => s3.requests > requests)
    s3.fault = 'none'
    await throttled
    expect(await backupJson('create', ...where, '--server', source.url)).toMatchObject({ copiedBytes: 0 })
    await backupJson('restore', ...where, '--server', target.url)
    await expectSameState(target)
  } finally {
    await s3.stop()
  }
})

test('a queue that is added right after a restore skips the finished jobs', async () => {
  const start = (name: string): Promise<BrokerProcess> =>
    startBroker(name, '--archive', `file://${inScratch(`archive-${name}`)}`)
  const [first, second] = await Promise.all([start('finished'), start('finished-restored')])
  await first.call('PUT', '/v1/topics/jobs', { config: { archive: 'copy', keep: 'unfinished' } })
  await first.call('PUT', '/v1/topics/jobs/queues/q', {})
  await produce(first, 'jobs', ['done', 'done', 'waiting'])
  await first.call('POST', '/v1/topics/jobs/queues/q/receive?limit=2&ack=now&wait=30s')
  await backupJson('create', inScratch('finished'), '--server', first.url)
  await backupJson('restore', inScratch('finished'), '--server', second.url)
  await second.call('PUT', '/v1/topics/jobs/queues/new', { from: 'earliest' })
  expect(await second.call('POST', '/v1/topics/jobs/queues/new/receive?limit=9&wait=30s')).toMatchObject({
    records: [{ value: 'waiting' }],
  })
})
