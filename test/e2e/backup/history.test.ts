// Gets a deleted topic back into three running brokers, and previews the restore of an earlier point.

import { afterAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { backupJson, readTopic, runBackup } from './support.ts'
import { kafkaOf, NO_KEY } from '../../support/front-ends.ts'

const scratch = createScratchFolder('backup-history')
const location = join(scratch.folder, 'backup')
afterAll(() => scratch.remove())

test('a deleted topic returns from an earlier point, whose restore names the pushes and the revoked keys', async () => {
  using receiver = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => new Response() })
  await ClusterProcesses.run(3, async (cluster) => {
    const broker = cluster.broker(1)
    const contents = async () => (await readTopic(broker, 'orders')).map((record) => ({ ...record, appendedAt: 0 }))
    const metrics = async () => (await fetch(`${broker.url}/metrics`)).text()
    const values = [
      { value: { n: 1 } },
      { valueBase64: btoa('{"text":1}') },
      { valueBase64: '/wA=' },
      { tombstone: true },
    ]
    const records = Array.from({ length: 200 }, (_, i) => ({
      key: `k${i % 7}`,
      tags: [`t${i % 3}`],
      headers: { n: `${i}` },
      ...values[i % 4],
    }))
    for (const topic of ['orders', 'mail']) await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 3 })
    await broker.call('POST', '/v1/topics/orders/records', records)
    await broker.call('PATCH', '/v1/topics/mail', { config: { kafkaProducers: 'on' } })
    await broker.call('PUT', '/v1/topics/mail/queues/send', { push: { url: `${receiver.url.origin}/secret` } })
    await broker.cli('key', 'create', 'shop', '--role', 'producer', '--topics', 'orders', '--expires', '3d')
    const [key] = JSON.parse((await broker.cli('key', 'list', '--json')).out)
    expect((await broker.cli('cluster', 'health')).err).toContain(`${key.id} within 72 h`)
    const original = await contents()

    await backupJson('create', location, '--server', broker.url, '--keep', '7d')
    await broker.cli('topic', 'delete', 'orders', '--yes')
    await broker.cli('key', 'revoke', key.id)
    for (const id of [2, 3]) await backupJson('create', location, '--server', cluster.urlOf(id))
    expect(await metrics()).toMatch(/^naru_backup_age_seconds \d/m)

    await broker.call('PUT', '/v1/topics/orders', { partitions: 3 })
    const { stdout } = await runBackup('read', location, 'orders')
    expect(stdout).toContain(btoa('{"text":1}'))
    await Bun.$`${binaryPath()} produce orders --format record --server ${broker.url} < ${Buffer.from(stdout)}`.quiet()
    expect(await contents()).toEqual(original)
  })

  expect((await runBackup('read', location, 'mail')).stderr).toMatch(/Stop its clients first\n.*partitioner/)
  const [oldest] = JSON.parse((await runBackup('list', location, '--json')).stdout).points
  expect(oldest.deletedTopics).toEqual(['orders'])
  const target = await BrokerProcess.start({ data: join(scratch.folder, 'target') })
  try {
    const restore = ['restore', location, '--server', target.url, '--point', oldest.createdAt]
    const { stderr } = await runBackup(...restore, '--dry-run')
    expect(stderr).toMatch(/queue "send" of topic "mail" will push to http:\/\/[\w.:]+\n.*"shop"\) was revoked/)
    expect(stderr.match(/restart .*Kafka/g)).toHaveLength(1)
    expect(await runBackup(...restore)).toMatchObject({ code: 0, stderr: expect.stringContaining(stderr) })
    expect(await readTopic(target, 'orders')).toHaveLength(200)
  } finally {
    await target.kill()
  }
})

test('a record that the broker has taken above the limits on headers returns, and the commands name what they omit', async () => {
  const broker = await BrokerProcess.start({ data: join(scratch.folder, 'headers'), flags: ['--kafka-port', '0'] })
  const backup = join(scratch.folder, 'headers-backup')
  const many = (count: number) => Object.fromEntries(Array.from({ length: count }, (_, i) => [`h${i}`, '"}']))
  const value = { id: 1, headers: { ...many(64), 'naru-due-at': '1' } }
  const records = [
    { value, headers: many(64), tags: ['}'] },
    { value, headers: { long: 'é'.repeat(4_080) } },
    { value },
  ]
  try {
    await broker.call('PUT', '/v1/topics/jobs/queues/q', { deadLetter: 'dead' })
    await broker.call('POST', '/v1/topics/jobs/records', records)
    for (let offset = 0; offset < records.length; offset++) {
      const received = await broker.call<{ records: { receipt: string }[] }>(
        'POST',
        '/v1/topics/jobs/queues/q/receive?limit=1&wait=30s',
      )
      await broker.call('POST', '/v1/topics/jobs/queues/q/nack', {
        receipts: [received.records[0].receipt],
        dead: true,
      })
    }
    await waitUntil(async () => (await readTopic(broker, 'dead').catch(() => [])).length === records.length)
    using kafka = await kafkaOf({ broker, key: NO_KEY })
    const configs = [{ name: 'message.timestamp.type', value: 'LogAppendTime' }]
    await kafka.send('CreateTopics', { topics: [{ name: 'timed', numPartitions: 1, replicationFactor: 1, configs }] })
    expect((await broker.cli('export')).err).toContain('LogAppendTime of topic timed is omitted')
    await backupJson('create', backup, '--server', broker.url)
    for (const topic of ['jobs', 'dead']) {
      const { stdout, stderr } = await runBackup('read', backup, topic)
      expect([stderr.includes('cancelled jobs'), stderr.includes('headers from 2 records')]).toEqual([
        true,
        topic === 'dead',
      ])
      await Bun.$`${binaryPath()} produce ${topic}-copy --format record --server ${broker.url} < ${Buffer.from(stdout)}`.quiet()
      expect(await readTopic(broker, `${topic}-copy`)).toMatchObject(records)
    }
  } finally {
    await broker.kill()
  }
})

test('the error for an invalid --keep suggests days', async () => {
  expect((await runBackup('create', location, '--keep', '1M')).stderr).toContain('30d for a month')
})

test('a restore warns Kafka consumers of topics that were written over HTTP, only if the target has a listener', async () => {
  await using cleanup = new AsyncDisposableStack()
  const start = async (name, flags = []) =>
    cleanup.adopt(await BrokerProcess.start({ data: join(scratch.folder, name), flags }), (one) => one.kill())
  const [source, ...targets] = [await start('http'), await start('plain'), await start('kafka', ['--kafka-port', '0'])]
  const folder = join(scratch.folder, 'http-backup')
  await source.call('POST', '/v1/topics/orders/records', { value: 1 })
  await backupJson('create', folder, '--server', source.url)
  const runs = await Promise.all(targets.map(({ url }) => runBackup('restore', folder, '--server', url, '--dry-run')))
  expect(runs.map(({ stderr }) => stderr.includes('restart the Kafka consumers'))).toEqual([false, true])
})
