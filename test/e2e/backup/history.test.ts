// Gets a deleted topic back into three running brokers, and previews the restore of an earlier point.

import { afterAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { backupJson, readTopic, runBackup } from './support.ts'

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

  const [oldest] = JSON.parse((await runBackup('list', location, '--json')).stdout).points
  expect(oldest.deletedTopics).toEqual(['orders'])
  const target = await BrokerProcess.start({ data: join(scratch.folder, 'target') })
  try {
    const restore = ['restore', location, '--server', target.url, '--point', oldest.createdAt]
    const { stderr } = await runBackup(...restore, '--dry-run')
    expect(stderr).toMatch(/queue "send" of topic "mail" will push to http:\/\/[\w.:]+\n.*"shop"\) was revoked/)
    expect(await runBackup(...restore)).toMatchObject({ code: 0, stderr: expect.stringContaining(stderr) })
    expect(await readTopic(target, 'orders')).toHaveLength(200)
  } finally {
    await target.kill()
  }
})
