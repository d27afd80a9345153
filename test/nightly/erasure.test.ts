// Erases a key on three real brokers with an archive, one of which is down at first. It then searches every file of the
// brokers, the archive and a later backup, with its batches decompressed.

import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { createScratchFolder, pollUntilTrue } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'
import { findFilesWith } from '../support/stored-text.ts'

/** The padding makes compression worthwhile, which also hides the rest of the value from a plain search. */
const valueOf = (name: string): string =>
  `${`<${name}-value>`.repeat(20)}${crypto.getRandomValues(new Uint8Array(3_000)).toHex()}`

test('an erasure waits for a broker that is down, and then no file has the records', async () => {
  await using cleanup = new AsyncDisposableStack()
  const { folder } = cleanup.adopt(createScratchFolder('erasure'), ({ remove }) => remove())
  const [archive, backup] = [join(folder, 'archive'), join(folder, 'backup')]
  const cluster = cleanup.adopt(await ClusterProcesses.start(3, ['--archive', `file://${archive}`]), (one) => one.end())
  const broker = cluster.broker(1)
  const produce = (topic: string, query = ''): Promise<unknown> => {
    const records = ['erased', 'kept'].map((name) => ({ key: `key-${name}`, value: valueOf(name) }))
    return broker.setUp('POST', `/v1/topics/${topic}/records${query}`, { records })
  }
  const config = { archive: 'copy', compression: 'zstd', segmentBytes: 65_536, retentionBytes: 0 }
  await broker.setUp('PUT', '/v1/topics/people', { partitions: 2, config })
  await broker.setUp('PUT', '/v1/topics/people/queues/q', { attemptsMax: 1, results: 'results' })
  for (let i = 0; i < 60; i++) await produce('people')
  await produce('people', '?delay=1h')
  for (const how of ['ack', 'nack']) {
    const queue = '/v1/topics/people/queues/q'
    type Jobs = { records: { receipt: string; value: string }[] }
    const { records } = await broker.call<Jobs>('POST', `${queue}/receive?limit=40&wait=30s`)
    const values = how === 'ack' ? records.map(({ value }) => value) : undefined
    await broker.call('POST', `${queue}/${how}`, { receipts: records.map(({ receipt }) => receipt), values })
  }
  await pollUntilTrue(
    Date.now() + 60_000,
    async () => (await findFilesWith(archive, '<erased-value>').catch(() => [])).length > 1,
  )
  expect(await broker.cli('backup', 'create', backup, '--keep', '0s')).toMatchObject({ code: 0 })

  await cluster.stop(3)
  const pending = await broker.cli(...'topic erase people --key key-erased --yes --wait 20s --json'.split(' '))
  const { id, obstacles } = JSON.parse(pending.out)
  expect([pending.code, obstacles.join()]).toEqual([5, expect.stringContaining('Broker 3 does not respond')])
  for (const place of [join(cluster.folder, '3'), backup])
    expect(await findFilesWith(place, '<erased-value>')).not.toEqual([])
  await cluster.startBroker(3)
  const completed = await broker.cli('topic', 'erasures', 'people', id, '--wait', '5m', '--json')
  expect(JSON.parse(completed.out)).toMatchObject({ state: 'complete', counts: { records: 60, delayed: 1 } })
  expect(await broker.cli('backup', 'create', backup, '--keep', '0s')).toMatchObject({ code: 0 })

  for (const place of [...[1, 2, 3].map((node) => join(cluster.folder, String(node))), archive, backup]) {
    for (const text of ['key-erased', '<erased-value>']) expect(await findFilesWith(place, text)).toEqual([])
    expect(await findFilesWith(place, '<kept-value>')).not.toEqual([])
  }
  expect((await broker.readAll('people')).map(({ key }) => key)).toEqual(Array(60).fill('key-kept'))
  expect(await broker.cli('archive', 'verify')).toMatchObject({ code: 0 })
  expect(await broker.call('GET', '/v1/topics/people/scheduled')).toMatchObject({ scheduled: [{}] })
}, 600_000)
