// The earlier points of a golden folder's backup, from feature level 10. Only they hold a topic that was later deleted.

import { expect } from 'bun:test'
import { backupJson, runBackup } from '../../e2e/backup/support.ts'
import type { BrokerProcess } from '../../support/broker-process.ts'

const TOPIC = 'deleted'

/** From level 12, there are enough points for a run to merge their files. */
function listValues(featureLevel: number): string[] {
  return ['first', 'second', ...Array.from({ length: featureLevel >= 12 ? 32 : 0 }, (_, index) => `later ${index}`)]
}

/** Adds one point for each record, with a period that outlasts the tests. */
export async function writeBackupHistory(broker: BrokerProcess, location: string, featureLevel: number): Promise<void> {
  await broker.call('PUT', `/v1/topics/${TOPIC}`, { partitions: 1, config: { retentionMs: -1 } })
  for (const value of listValues(featureLevel)) {
    await broker.produce(TOPIC, [{ value }])
    await backupJson('create', location, '--server', broker.url, '--keep', '36500d')
  }
  await broker.call('DELETE', `/v1/topics/${TOPIC}`)
}

/** Checks the earlier points, before and after this build has added a point to the location. */
export async function expectBackupHistory(
  broker: BrokerProcess,
  location: string,
  featureLevel: number,
): Promise<void> {
  const values = listValues(featureLevel)
  await expectPoints(location, values, values.length + 1)
  await backupJson('create', location, '--server', broker.url)
  await expectPoints(location, values, values.length + 2)
}

async function expectPoints(location: string, values: string[], count: number): Promise<void> {
  expect(await runBackup('verify', location)).toMatchObject({ code: 0 })
  const { points } = JSON.parse((await runBackup('list', location, '--json')).stdout)
  expect(points).toHaveLength(count)
  for (const index of [0, values.length - 1]) {
    const { stdout } = await runBackup('read', location, TOPIC, '--point', points[index].id)
    expect(Bun.JSONL.parse(stdout)).toMatchObject(values.slice(0, index + 1).map((value) => ({ value })))
  }
}
