// Tests replica administration over HTTP and the CLI: moving and balancing leaders, reassigning replicas, and draining
// and removing a broker. Invalid operations must be rejected with a reason.

import { expect, test } from 'bun:test'
import { pollUntilTrue, runCli } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

const WAIT_TIMEOUT_MS = 90_000

interface Replicas {
  leader: number | null
  replicas: number[]
  adding: number[]
  removing: number[]
  isr: number[]
}

interface ProblemResponse {
  status: number
  body: { code: string; why?: string; detail: string; partitions?: { topic: string; partition: number }[] }
}

async function sendRequest(
  cluster: ClusterProcesses,
  method: string,
  path: string,
  body?: object,
): Promise<ProblemResponse> {
  const init = { method, proxy: '', ...(body && { body: JSON.stringify(body) }) }
  const response = await fetch(cluster.urlOf(cluster.up[0]) + path, {
    ...init,
    headers: { 'content-type': 'application/json' },
  })
  return { status: response.status, body: (await response.json()) as ProblemResponse['body'] }
}

async function partition(cluster: ClusterProcesses, number = 0): Promise<Replicas> {
  const { partitions } = await cluster.broker(cluster.up[0]).call<{ partitions: Replicas[] }>('GET', '/v1/topics/t')
  return partitions[number]
}

test('an operator can move leaders, reassign replicas, and drain and remove a broker', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const first = cluster.broker(1)
    const operate = async (...words: string[]): Promise<string> => {
      const { code, out } = await first.cli('cluster', ...words)
      expect([words, code]).toEqual([words, 0])
      return out
    }
    await first.call('PUT', '/v1/topics/t', { partitions: 4, replicationFactor: 3 })
    await cluster.startBroker(4)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      return (await cluster.status(1)).brokers.some(({ id, state }) => id === 4 && state === 'live')
    })
    const shared = await first.call<{ moves: object[] }>('POST', '/v1/cluster/balance', { what: 'replicas' })
    expect(shared.moves).toHaveLength(3)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const { reassignments } = await first.call<{ reassignments: object[] }>('GET', '/v1/reassignments')
      return reassignments.length === 0
    })
    expect(await operate('moves')).toBe('no reassignments in progress\n')
    expect(await first.call<object>('GET', '/v1/brokers/4')).toMatchObject({ replicas: 3, moving: 0 })
    const sent = await fetch(`${first.url}/v1/topics/t/partitions/0/records?acks=all`, {
      method: 'POST',
      body: 'kept',
    })
    expect(sent.status).toBe(200)

    const { leader, replicas } = await partition(cluster)
    const next = replicas.find((id) => id !== leader)!
    await operate('leader', 't', '0', String(next))
    expect((await partition(cluster)).leader).toBe(next)
    const balanced = await first.call<{ moves: object[] }>('POST', '/v1/cluster/balance')
    expect(balanced.moves).toEqual([{ topic: 't', partition: 0, from: next, to: leader }])
    expect((await partition(cluster)).leader).toBe(leader)

    const outside = [1, 2, 3, 4].find((id) => !replicas.includes(id))!
    const target = [outside, ...replicas.slice(0, 2)]
    const reassigned = JSON.parse(
      await operate('reassign', 't', '0', target.join(), '--wait', '1m', '--json'),
    ) as object
    expect(reassigned).toMatchObject({ replicas: target, adding: [], removing: [] })
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const { replicas: now, removing, isr } = await partition(cluster)
      return now.join() === target.join() && removing.length === 0 && isr.length === 3
    })
    const { leader: after } = await partition(cluster)
    const kept = await fetch(`${cluster.urlOf(after!)}/v1/topics/t/partitions/0/records?from=0`)
    expect(await kept.text()).toContain('kept')

    const factor = ['--replication-factor', '2', '--server', first.url]
    expect((await runCli(['topic', 'alter', 't', ...factor])).code).toBe(0)
    expect((await partition(cluster)).replicas).toBeOneOf(target.slice(1).map((follower) => [target[0], follower]))
    await first.call('PATCH', '/v1/topics/t', { replicationFactor: 3 })
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await partition(cluster)).isr.length === 3)

    await first.call('DELETE', '/v1/topics/t/partitions/0/replicas')
    const drain = '/v1/brokers/4/drain'
    expect(await first.call<object>('POST', drain)).toMatchObject({ drains: 'leaders', leads: 0 })
    expect(await first.call<object>('DELETE', drain)).toMatchObject({ drains: 'none' })
    const drained = await operate('drain', '4', '--replicas', '--wait', '1m')
    expect(drained).toBe('broker 4 (draining: replicas) leads 0 partitions and has 0 replicas\n')
    expect(await first.call<object>('GET', '/v1/reassignments')).toEqual({ reassignments: [] })
    expect(await sendRequest(cluster, 'DELETE', '/v1/brokers/4')).toMatchObject({
      status: 409,
      body: { why: 'broker-is-live' },
    })
    expect(await cluster.broker(4).stop()).toBe(0)
    await cluster.kill(4)
    await first.call('DELETE', '/v1/brokers/4')
    expect(new Set((await cluster.status(1)).brokers.map(({ id }) => id))).toEqual(new Set([1, 2, 3]))
  }))

test('invalid replica operations are rejected with a reason and leave the partition unchanged', () =>
  ClusterProcesses.run(3, async (cluster) => {
    await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: 1, replicationFactor: 3 })
    const before = await partition(cluster)
    const on = '/v1/topics/t/partitions/0'
    const twoInSync = { config: { minInSyncReplicas: 2 } }
    const refused: [string, string, object | undefined, number, object][] = [
      ['PUT', `${on}/replicas`, { replicas: [] }, 422, { code: 'invalid' }],
      ['PUT', `${on}/replicas`, { replicas: [1, 1] }, 422, { code: 'invalid' }],
      ['PUT', `${on}/replicas`, { replicas: [1, 2, 3, 4, 5, 6, 7, 8] }, 422, { code: 'invalid' }],
      ['PUT', `${on}/replicas`, { replicas: [1, 9] }, 404, { code: 'unknown-broker' }],
      ['PUT', '/v1/topics/t/partitions/7/replicas', { replicas: [1] }, 404, { code: 'unknown-partition' }],
      ['POST', `${on}/leader`, { broker: 9 }, 404, { code: 'unknown-broker' }],
      ['POST', `${on}/recover`, { broker: 1 }, 422, { code: 'invalid' }],
      ['POST', `${on}/recover`, { broker: 1, acceptDataLoss: true }, 409, { why: 'has-leader' }],
      ['POST', '/v1/brokers/2/drain', { replicas: true }, 409, { why: 'no-room' }],
      ['POST', '/v1/brokers/9/drain', {}, 404, { code: 'unknown-broker' }],
      ['GET', '/v1/brokers/9', undefined, 404, { code: 'unknown-broker' }],
      ['DELETE', '/v1/brokers/2', undefined, 409, { why: 'broker-votes' }],
      ['DELETE', '/v1/brokers/2?lost=maybe', undefined, 400, { code: 'malformed' }],
      ['PATCH', '/v1/topics/t', {}, 422, { code: 'invalid' }],
      ['PATCH', '/v1/topics/t', { replicationFactor: 8 }, 422, { code: 'invalid' }],
      ['PATCH', '/v1/topics/t', { replicationFactor: 1, ...twoInSync }, 422, { code: 'invalid' }],
      ['PUT', '/v1/topics/u', { replicationFactor: 1, ...twoInSync }, 422, { code: 'invalid' }],
    ]
    for (const [method, path, body, status, told] of refused) {
      expect([method, path, await sendRequest(cluster, method, path, body)]).toMatchObject([
        method,
        path,
        { status, body: told },
      ])
    }
    expect(await partition(cluster)).toEqual(before)
    expect((await sendRequest(cluster, 'GET', '/v1/topics/u')).status).toBe(404)
    await expectUncleanRecovery(cluster)
  }))

/**
 * Kills the only broker that has all records of a partition, then recovers the partition from an out-of-sync replica
 * with `--accept-data-loss`.
 */
async function expectUncleanRecovery(cluster: ClusterProcesses): Promise<void> {
  const first = cluster.broker(1)
  const alone = { replicationFactor: 2, config: { minInSyncReplicas: 1 } }
  await first.call('PUT', '/v1/topics/t2', alone)
  const { partitions } = await first.call<{ partitions: Replicas[] }>('GET', '/v1/topics/t2')
  const [ahead, behind] = partitions[0].replicas
  const path = '/v1/topics/t2/partitions/0'
  await first.call('POST', `${path}/records`, { value: 'kept' })
  await cluster.kill(behind)
  const other = cluster.broker(cluster.up[0])
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    return (await fetch(`${other.url}${path}/records`, { method: 'POST', body: 'lost' })).ok
  })
  await cluster.kill(ahead)
  await cluster.startBroker(behind)
  const url = cluster.urlOf(cluster.up[0])
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const { body } = await sendRequest(cluster, 'GET', '/v1/topics/t2')
    return (body as unknown as { partitions: Replicas[] }).partitions[0].leader === null
  })
  expect((await sendRequest(cluster, 'PUT', '/v1/topics/alone', { replicationFactor: 1 })).status).toBe(201)
  const toFenced = await sendRequest(cluster, 'PUT', '/v1/topics/alone/partitions/0/replicas', { replicas: [ahead] })
  expect(toFenced).toMatchObject({ status: 409, body: { why: 'fenced-broker' } })
  const recovered = await runCli([
    'cluster',
    'recover',
    't2',
    '0',
    String(behind),
    '--accept-data-loss',
    '--server',
    url,
  ])
  expect(recovered.out).toContain('from offset 1 onward are lost')
  const read = await fetch(`${url}${path}/records?from=0`)
  expect((await read.json()) as object).toMatchObject({ records: [{ value: 'kept' }] })
}
