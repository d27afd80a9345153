// Tests three brokers that share a bucket. A broker is killed after it sends a storage request and before it receives
// the response, during upload, deletion and restore. test/sim/cluster/archive-failover.test.ts covers every crash
// point; these tests confirm the behaviour with real processes.

import { expect } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { suiteRequiring } from '../../support/requirements.ts'
import { repetitions } from '../../support/repetitions.ts'
import { waitUntilArchived, fillArchivedTopic, readRecordNumbers } from './archived-topic.ts'
import { S3_TEST_BUCKET, S3_VALIDATES_CREDENTIALS, S3Server } from './s3-server.ts'

const { afterAll, beforeAll, test } = suiteRequiring('python venv')

const WAIT_TIMEOUT_MS = 90_000
let storage: S3Server
let cluster: ClusterProcesses
let recordCount = 0

const range = (end: number): number[] => Array.from({ length: end }, (_, n) => n)

/** Starts a broker with its id as the access key id, so that the proxy can identify its requests. */
async function startBroker(id: number): Promise<void> {
  await cluster.startBroker(id, [], undefined, { AWS_ACCESS_KEY_ID: String(id), AWS_SECRET_ACCESS_KEY: 'any' })
}

async function startCluster(): Promise<void> {
  cluster = new ClusterProcesses(['--archive', `s3://${S3_TEST_BUCKET}`, '--archive-endpoint', storage.endpoint])
  await startBroker(1)
  await Promise.all([2, 3].map(startBroker))
  await cluster.settled(3)
}

/** Kills the broker that sends the next matching storage request. Resolves to its id after it has exited. */
function killOnStorageRequest(method: string, path: string): Promise<number> {
  return new Promise((resolve) => {
    storage.beforeAnswer = async (done) => {
      if (done.method !== method || !done.url.includes(path)) return
      storage.beforeAnswer = null
      await cluster.kill(Number(done.accessKeyId))
      resolve(Number(done.accessKeyId))
    }
  })
}

async function restartBroker(id: number): Promise<void> {
  await startBroker(id)
  await cluster.settled(3)
}

const listRecordObjects = async (): Promise<string[]> =>
  (await storage.objects()).filter((name) => name.startsWith('topics/'))

beforeAll(async () => {
  if (S3_VALIDATES_CREDENTIALS) return
  storage = await S3Server.start()
  await startCluster()
})

afterAll(async () => {
  await cluster?.end()
  await storage?.stop()
})

if (!S3_VALIDATES_CREDENTIALS)
  test('killing a broker during an archive PUT, GET or DELETE loses no record and leaves no orphaned object', async () => {
    await fillArchivedTopic(cluster.broker(1), 'gone', 0, 500)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await listRecordObjects()).length > 0, 100)
    await cluster.broker(1).call('DELETE', '/v1/topics/gone')
    await restartBroker(await killOnStorageRequest('DELETE', '/topics/'))
    for (const method of repetitions(['PUT', 'GET'])) {
      // Block uploads until all records are acknowledged.
      storage.fault = 'slow-down'
      recordCount = await fillArchivedTopic(cluster.broker(1), 't', recordCount, 500)
      const killed = killOnStorageRequest(method, '/topics/')
      storage.fault = 'none'
      await restartBroker(await killed)
    }
    await waitUntilArchived(cluster.broker(1), 't', recordCount - 250)
    const { topicId } = await cluster.broker(1).call<{ topicId: string }>('GET', '/v1/topics/t')
    const isTidy = async (): Promise<boolean> => {
      const asked = { topic: 't', partition: 0 }
      const { objects } = await cluster.broker(1).call<{ objects: number }>('POST', '/v1/archive/verify', asked)
      const names = await listRecordObjects()
      return names.length === objects && names.every((name) => name.includes(topicId))
    }
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, isTidy, 500)
    for (const id of cluster.up) expect(await readRecordNumbers(cluster.broker(id), 't')).toEqual(range(recordCount))
  })

if (!S3_VALIDATES_CREDENTIALS)
  test('a restore completes if the restoring broker is killed before or after it creates the topics', async () => {
    await cluster.end()
    await startCluster()
    const restore = (id: number): Promise<{ state: string }> =>
      cluster.broker(id).call('POST', '/v1/archive/restore', { takeOver: true })
    for (const prefix of ['starts', 'groups']) {
      const killed = killOnStorageRequest('GET', `prefix=${prefix}`)
      const isOver = killed.then(() => true)
      while (
        !(await Promise.race([
          isOver,
          restore(2).then(
            () => false,
            () => isOver,
          ),
        ]))
      )
        continue
      await restartBroker(await killed)
    }
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await restore(3)).state === 'done')
    const values = await readRecordNumbers(cluster.broker(1), 't')
    expect(values.length).toBeGreaterThanOrEqual(recordCount - 250)
    expect(values).toEqual(range(values.length))
  })
