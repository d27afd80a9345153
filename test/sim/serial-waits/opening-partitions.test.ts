// Tests that a request waits for a partition that its leader is still opening, instead of failing.

import { expect, test } from 'bun:test'
import { CountingCluster, LEADER, OTHER } from './counting-cluster.ts'

const RECORDS = Array.from({ length: 20 }, (_, i) => ({ key: `k${i}`, value: i }))
type Request = [method: string, path: string, body?: unknown, headers?: Record<string, string>]

const REQUESTS: Record<string, (partition: number) => Request> = {
  produce: () => ['POST', '/records', RECORDS],
  'produce with a request key': () => ['POST', '/records', RECORDS, { 'idempotency-key': 'k' }],
  'produce with record keys': () => ['POST', '/records', RECORDS.map((it) => ({ ...it, idempotencyKey: it.key }))],
  'produce to a partition': (partition) => ['POST', `/partitions/${partition}/records`, RECORDS],
  fetch: () => ['GET', '/records?from=latest'],
  'fetch from a partition': (partition) => ['GET', `/partitions/${partition}/records`],
  describe: (partition) => ['GET', `/partitions/${partition}`],
  trim: (partition) => ['POST', '/trim', { partition, beforeOffset: 0 }],
}

test.each([LEADER, OTHER])('no request through broker %d fails directly after a topic has grown', async (entry) => {
  const cluster = new CountingCluster()
  const failures: string[] = []
  for (const [index, [name, request]] of Object.entries(REQUESTS).entries()) {
    const topic = `/v1/topics/t${index}`
    await cluster.call('PUT', topic, { partitions: 3, replicationFactor: 1 })
    const [method, path, ...rest] = request(cluster.growSlowly(`t${index}`))
    cluster.entry = entry
    await cluster.call(method, topic + path, ...rest).catch((error) => failures.push(`${name}: ${error}`))
  }
  expect(failures).toEqual([])
})
