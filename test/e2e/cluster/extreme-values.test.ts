// Sends requests with extreme values through every broker. What a broker passes on must stay within the limits that its
// peer enforces, which `ClusterProcesses` checks when it ends.

import { expect, test } from 'bun:test'
import { limits } from '../../../src/core/foundation/base/index.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

const WAIT = `wait=${limits.FETCH_WAIT_MS_MAX}ms`
const TIMEOUT = `timeout=${limits.PRODUCE_TIMEOUT_MS_MAX}ms`
/** Whether a remaining time is rounded up depends on the fraction of the broker's clock. */
const ROUNDS = 20

const REQUESTS = [
  ['PUT', `topics/t/keys/k?${TIMEOUT}`, 'value'],
  ['POST', `topics/t/records?${TIMEOUT}`, [{ key: 'other', value: 1 }]],
  ['GET', `topics/t/keys/k?${WAIT}`],
  ['GET', `topics/t/records?limit=1&${WAIT}`],
  ['POST', `topics/t/queues/q/receive?limit=1&${WAIT}`],
  ['POST', `groups/g/members/m/poll?limit=1&${WAIT}`],
] as const

test('every broker serves the longest waits and timeouts', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const first = cluster.broker(1)
    await first.setUp('PUT', '/v1/topics/t', { partitions: 1, config: { keyIndex: 'on' } })
    await first.setUp('PUT', '/v1/topics/t/queues/q', {})
    await first.setUp('PUT', '/v1/groups/g/members/m', { topics: ['t'], from: 'earliest' })
    for (let round = 0; round < ROUNDS; round++) {
      for (const id of cluster.up)
        for (const [method, path, body] of REQUESTS) await cluster.broker(id).setUp(method, `/v1/${path}`, body)
    }
    expect(await first.readAll('t')).toHaveLength(ROUNDS * 3 * 2)
  }))

const GRANTS = [{ actions: ['read'], topics: ['t'] }]
const UNKNOWN_ID = 'a'.repeat(600)

const EXTREMES: readonly [status: number, method: string, path: string, body?: object][] = [
  [200, 'GET', 'topics/t/records?until=@9999-12-31T23:59:59-05:00'],
  [200, 'GET', 'topics/t/records?from=@9999-12-31T23:59:59-05:00'],
  [200, 'GET', 'topics/t/records?from=@0000-01-01T00:00:00%2B01:00'],
  [201, 'POST', 'keys', { name: '😀'.repeat(256), grants: GRANTS }],
  [404, 'PATCH', `keys/${UNKNOWN_ID}`, { name: 'x' }],
  [404, 'DELETE', `keys/${UNKNOWN_ID}`],
  [404, 'POST', `keys/${UNKNOWN_ID}/rotate`, {}],
  [422, 'PUT', `topics/${UNKNOWN_ID}`, {}],
  [422, 'POST', `topics/${UNKNOWN_ID}/partitions/0/retire`, {}],
  [404, 'POST', 'topics/t/partitions/65536/leader', { broker: 1 }],
  [404, 'PUT', 'topics/t/partitions/65536/replicas', { replicas: [1] }],
  [404, 'POST', 'brokers/2000000/drain', {}],
  [404, 'DELETE', 'brokers/2000000'],
]

test('every broker gives the same answer to extreme times, names and ids', () =>
  ClusterProcesses.run(3, async (cluster) => {
    await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: 3 })
    for (const [status, method, path, body] of EXTREMES) {
      for (const id of cluster.up) {
        const request = { method, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
        const response = await fetch(`${cluster.broker(id).url}/v1/${path}`, request)
        expect([id, method, path, response.status]).toEqual([id, method, path, status])
      }
    }
  }))
