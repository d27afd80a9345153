// Tests that a voter started from an older copy of its data directory catches up and that no committed metadata is
// lost.

import { expect, test } from 'bun:test'
import { cpSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { repetitions, SKIPS_REPETITIONS } from '../../support/repetitions.ts'

/** A block-level snapshot keeps file ids. A copy without the `origin` file is equally unrecognizable as a copy. */
type Backup = 'file copy' | 'block snapshot'

/** Returns a function that restores the backup. */
function backUp(cluster: ClusterProcesses, id: number, kind: Backup): () => void {
  const data = join(cluster.folder, String(id))
  cpSync(data, `${data}.backup`, { recursive: true })
  if (kind === 'block snapshot') rmSync(`${data}.backup/metadata/origin`)
  return () => {
    rmSync(data, { recursive: true })
    renameSync(`${data}.backup`, data)
  }
}

async function topicNames(cluster: ClusterProcesses, id: number): Promise<string[]> {
  const { topics } = await cluster.broker(id).call<{ topics: { topic: string }[] }>('GET', '/v1/topics')
  return topics.map(({ topic }) => topic).sort()
}

function waitForLog(cluster: ClusterProcesses, id: number, text: string): Promise<void> {
  return waitUntil(async () => cluster.broker(id).output.includes(text))
}

/** Starts broker 3 and the lagging broker 2, checks that they elect no controller, and then starts broker 1. */
async function startStaleMajorityFirst(cluster: ClusterProcesses): Promise<void> {
  const starts = [cluster.startBroker(3), cluster.startBroker(2)]
  await waitForLog(cluster, 3, 'metadata-rolled-back')
  await waitForLog(cluster, 2, 'peer-up')
  // Two healthy voters elect a controller within 0.8 s.
  expect(await Promise.race([...starts, Bun.sleep(2_000).then(() => 'waiting')])).toBe('waiting')
  await Promise.all([...starts, cluster.startBroker(1)])
}

test.each(repetitions<Backup>(['block snapshot', 'file copy']))(
  'a broker restored from a %s catches up with a running cluster and votes again',
  (kind) =>
    ClusterProcesses.run(3, async (cluster) => {
      await cluster.stop(3)
      const restore = backUp(cluster, 3, kind)
      await cluster.startBroker(3)
      await cluster.broker(3).setUp('PUT', '/v1/topics/later', {})
      await cluster.kill(3)
      restore()
      await cluster.startBroker(3)
      await waitForLog(cluster, 3, 'metadata-caught-up')
      expect(await topicNames(cluster, 3)).toEqual(['later'])
      await cluster.stop(1)
      await cluster.controller()
      await cluster.broker(3).setUp('PUT', '/v1/topics/without-1', {})
    }),
)

test('a voter restored from backup and a lagging voter elect no controller until the up-to-date voter returns', () =>
  ClusterProcesses.run(3, async (cluster) => {
    await cluster.kill(2)
    await cluster.controller()
    const restore = backUp(cluster, 3, 'file copy')
    await cluster.broker(1).setUp('PUT', '/v1/topics/only-on-1', {})
    await Promise.all([cluster.kill(1), cluster.kill(3)])
    restore()
    await startStaleMajorityFirst(cluster)
    expect(await topicNames(cluster, 3)).toEqual(['only-on-1'])
  }))

// This repeats the previous test with a disk snapshot.
test.skipIf(SKIPS_REPETITIONS)(
  'no topic is lost if a voter is restored from an old disk snapshot and the only other running voter is lagging',
  () =>
    ClusterProcesses.run(3, async (cluster) => {
      const restore = backUp(cluster, 3, 'block snapshot')
      await cluster.broker(3).setUp('PUT', '/v1/topics/everywhere', {})
      await cluster.stop(2)
      await cluster.broker(1).setUp('PUT', '/v1/topics/only-on-1', {})
      await Promise.all([cluster.kill(1), cluster.kill(3)])
      restore()
      await startStaleMajorityFirst(cluster)
      expect(cluster.broker(3).output).toContain('witness')
      expect(await topicNames(cluster, 3)).toEqual(['everywhere', 'only-on-1'])
    }),
)

test('a cluster starts from copies of all its data folders, and can later restart with two of its three voters', () =>
  ClusterProcesses.run(3, async (cluster) => {
    await cluster.broker(1).setUp('PUT', '/v1/topics/moved', {})
    await Promise.all([1, 2, 3].map((id) => cluster.kill(id)))
    for (const id of [1, 2, 3]) backUp(cluster, id, 'file copy')()
    await Promise.all([1, 2, 3].map((id) => cluster.startBroker(id)))
    for (const id of [1, 2, 3]) await waitForLog(cluster, id, 'metadata-caught-up')
    await Promise.all([1, 2, 3].map((id) => cluster.kill(id)))
    await Promise.all([2, 3].map((id) => cluster.startBroker(id)))
    expect(cluster.broker(3).output).not.toContain('metadata-rolled-back')
    expect(await topicNames(cluster, 3)).toEqual(['moved'])
  }))

test.skipIf(SKIPS_REPETITIONS)('a copy from before the cluster grew to five voters waits for the new voters', () =>
  ClusterProcesses.run(3, async (cluster) => {
    await cluster.stop(1)
    const restore = backUp(cluster, 1, 'file copy')
    await cluster.startBroker(1)
    for (const id of [4, 5]) {
      await cluster.startBroker(id)
      await waitUntil(async () => (await fetch(`${cluster.urlOf(1)}/v1/cluster/voters/${id}`, { method: 'PUT' })).ok)
    }
    await cluster.settled(5)
    for (const id of [2, 3]) await cluster.stop(id)
    await waitUntil(async () => (await fetch(`${cluster.urlOf(1)}/v1/topics/late`, { method: 'PUT' })).ok)
    await Promise.all([1, 4, 5].map((id) => cluster.broker(id).kill()))
    restore()
    const starts = [1, 2, 3].map((id) => cluster.startBroker(id))
    await waitForLog(cluster, 1, 'metadata-rolled-back')
    expect(await Promise.race([...starts, Bun.sleep(4_000).then(() => 'waiting')])).toBe('waiting')
    await Promise.all([...starts, cluster.startBroker(4), cluster.startBroker(5)])
    expect(await topicNames(cluster, 1)).toContain('late')
  }),
)
