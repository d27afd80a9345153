// Tests that the erasures of version 0.10.0 end after an upgrade: one that it has begun, and the tombstones of one that it has
// completed.

import { $ } from 'bun'
import { expect, test } from 'bun:test'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { spawnBrokers, tarballPath } from '../compat/golden/brokers.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../support/broker-process.ts'
import { fakeClockEnvironment } from '../support/fake-time.ts'
import { findFreePort } from '../support/free-port.ts'
import { releasedBinary } from '../support/released.ts'
import { RELEASES } from '../support/releases.ts'
import { testRequiring } from '../support/requirements.ts'
import { findFilesWith } from '../support/stored-text.ts'

const RELEASE = RELEASES.find(({ commit }) => commit === 'c2ab5760')!
const DAY_MS = 86_400_000

test.concurrent.each([
  ['one', 1],
  ['three', 3],
])('an erasure that the release has begun completes (brokers: %s)', async (size, count) => {
  await using cleanup = new AsyncDisposableStack()
  const { folder } = cleanup.adopt(createScratchFolder('erasure-upgrade'), ({ remove }) => remove())
  await $`tar -C ${folder} --no-same-owner -xzf ${tarballPath(RELEASE, size, 'killed')}`
  mkdirSync(join(folder, 'archive'), { recursive: true })
  const { level14 } = await Bun.file(join(folder, 'manifest.json')).json()
  const brokers = spawnBrokers(
    folder,
    Array.from({ length: count }, () => findFreePort()),
  )
  for (const broker of brokers) cleanup.defer(() => broker.kill())
  await Promise.all(brokers.map((broker) => broker.ready(60_000)))
  expect(await brokers[0].cli('topic', 'erasures', 'people', level14.erasureId, '--wait', '150s')).toMatchObject({
    code: 0,
  })
  expect(await findFilesWith(folder, 'ann@example.org')).toEqual([])
  expect((await brokers[0].readAll('people')).map(({ key }) => key)).toEqual(['bob'])
})

testRequiring('faketime')('the tombstone of an erasure that the release has completed leaves its topic', async () => {
  await using cleanup = new AsyncDisposableStack()
  const { folder: data } = cleanup.adopt(createScratchFolder('erasure-upgrade'), ({ remove }) => remove())
  const start = async (options: object) =>
    cleanup.adopt(await BrokerProcess.start({ data, ...options }), (one) => one.kill())
  const released = await start({ binary: await releasedBinary(RELEASE.commit) })
  await released.call('PUT', '/v1/topics/people', { partitions: 1, config: { cleanup: 'compact', segmentMs: 1_000 } })
  const others = Array.from({ length: 500 }, (_, i) => ({ key: `user-${i}`, value: i }))
  await released.call('POST', '/v1/topics/people/records', [...others, { key: 'ann@example.org', value: 1 }])
  // After a first compaction, a tombstone is too small to start another.
  await pollUntilTrue(Date.now() + 60_000, async () => released.output.includes('log-compacted'))
  const erased = await released.cli(...'topic erase people --key ann@example.org --yes --wait 150s'.split(' '))
  expect(erased).toMatchObject({ code: 0 })
  await released.stop()
  expect(await findFilesWith(data, 'ann@example.org')).not.toEqual([])

  // The first compaction starts the tombstone's retention, and the second one removes it.
  for (const days of [58, 60]) {
    const broker = await start({ environment: fakeClockEnvironment(Date.now() + days * DAY_MS) })
    await pollUntilTrue(Date.now() + 60_000, async () => broker.output.includes('log-compacted'))
    expect((await findFilesWith(join(data, 'topics'), 'ann@')).length).toBe(Number(days === 58))
    expect(await broker.readAll('people')).toContainEqual(expect.objectContaining(others[0]))
    await broker.stop()
  }
  expect(await findFilesWith(data, 'ann@example.org')).toEqual([])
})
