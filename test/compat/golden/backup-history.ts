// The earlier points of a golden folder's backup, from feature level 10. Only they hold a topic that was later deleted.

import { expect } from 'bun:test'
import { backupJson, runBackup } from '../../e2e/backup/support.ts'
import type { BrokerProcess } from '../../support/broker-process.ts'

const TOPIC = 'deleted'
const VALUES = ['first', 'second']

/** Adds one point for each record, with a period that outlasts the tests. */
export async function writeBackupHistory(broker: BrokerProcess, location: string): Promise<void> {
  await broker.call('PUT', `/v1/topics/${TOPIC}`, { partitions: 1, config: { retentionMs: -1 } })
  for (const value of VALUES) {
    await broker.produce(TOPIC, [{ value }])
    await backupJson('create', location, '--server', broker.url, '--keep', '36500d')
  }
  await broker.call('DELETE', `/v1/topics/${TOPIC}`)
}

/** Checks the earlier points, before and after this build has added a point to the location. */
export async function expectBackupHistory(broker: BrokerProcess, location: string): Promise<void> {
  await expectPoints(location, VALUES.length + 1)
  await backupJson('create', location, '--server', broker.url)
  await expectPoints(location, VALUES.length + 2)
}

async function expectPoints(location: string, count: number): Promise<void> {
  expect(await runBackup('verify', location)).toMatchObject({ code: 0 })
  const { points } = JSON.parse((await runBackup('list', location, '--json')).stdout)
  expect(points).toHaveLength(count)
  for (const index of VALUES.keys()) {
    const { stdout } = await runBackup('read', location, TOPIC, '--point', points[index].id)
    expect(Bun.JSONL.parse(stdout)).toMatchObject(VALUES.slice(0, index + 1).map((value) => ({ value })))
  }
}
