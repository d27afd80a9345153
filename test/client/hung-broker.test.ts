// Tests failover from a hung broker, which keeps its connections open but never responds. Clients must switch to
// another broker long before their requests time out.

import { expect, test } from 'bun:test'
import { Consumer, type ConsumerOptions, Producer, Worker } from '../../src/client/index.ts'
import { pollUntilTrue } from '../support/broker-process.ts'
import { FailoverCluster } from '../support/cluster.ts'

const WAIT_TIMEOUT_MS = 90_000
/**
 * Time allowed for a client to fail over. The other brokers take over after about 4 s, and a request timeout would take
 * three times this limit.
 */
const FAILOVER_TIMEOUT_MS = 15_000

interface Topic {
  readonly partitions: readonly { leader: number | null; isr: number[] }[]
}

/** Waits until every broker is an in-sync replica of every partition of the topics. */
async function waitForReplication(cluster: FailoverCluster, ...topics: string[]): Promise<void> {
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const found = await Promise.all(topics.map((topic) => cluster.broker(1).call<Topic>('GET', `/v1/topics/${topic}`)))
    return found.every(({ partitions }) =>
      partitions.every(({ leader, isr }) => leader !== null && isr.length === cluster.up.length),
    )
  })
}

/** Returns the id of the broker that coordinates the queue or group at `path`. */
async function findCoordinator(cluster: FailoverCluster, path: string): Promise<number> {
  const { headers } = await fetch(cluster.urlOf(1) + path)
  const leader = headers.get('naru-leader')
  return cluster.up.find((id) => cluster.urlOf(id) === leader) ?? 1
}

async function whileHanging(cluster: FailoverCluster, id: number, run: () => Promise<void>): Promise<void> {
  const { pid } = cluster.broker(id)
  process.kill(pid, 'SIGSTOP')
  try {
    await run()
  } finally {
    process.kill(pid, 'SIGCONT')
  }
}

/** Creates topic `t` with a queue `q` that dead-letters a record after one failed attempt. */
async function createQueue(cluster: FailoverCluster): Promise<{ queue: string; coordinator: number; other: number }> {
  const queue = '/v1/topics/t/queues/q'
  await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: 1 })
  await cluster.broker(1).call('PUT', queue, { attemptsMax: 1 })
  await waitForReplication(cluster, 't', '__queues')
  const coordinator = await findCoordinator(cluster, queue)
  return { queue, coordinator, other: cluster.up.find((id) => id !== coordinator)! }
}

test('a waiting worker receives records from another broker if the coordinator hangs', () =>
  FailoverCluster.run(3, async (cluster) => {
    const { coordinator, other } = await createQueue(cluster)
    const brokers = cluster.up.map((id) => cluster.urlOf(id))
    const done: unknown[] = []
    const worker = new Worker({ brokers, topic: 't', queue: 'q' })
    const running = worker.run(({ value }) => void done.push(value))
    await cluster.broker(other).call('POST', '/v1/topics/t/records', { value: 'before' })
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => done.length === 1)
    await whileHanging(cluster, coordinator, async () => {
      const deadline = Date.now() + FAILOVER_TIMEOUT_MS
      await produceWithRetries(cluster.urlOf(other), 'after')
      await pollUntilTrue(deadline, async () => done.length === 2)
    })
    await worker.close()
    await running
    expect(done).toEqual(['before', 'after'])
  }))

test('a worker acknowledges a finished record through another broker if the coordinator hangs', () =>
  FailoverCluster.run(3, async (cluster) => {
    const { queue, coordinator, other } = await createQueue(cluster)
    const brokers = cluster.up.map((id) => cluster.urlOf(id))
    const begun = Promise.withResolvers<void>()
    const finish = Promise.withResolvers<void>()
    const failed: unknown[] = []
    const worker = new Worker({ brokers, topic: 't', queue: 'q', onFailed: (error) => failed.push(error) })
    const running = worker.run(() => {
      begun.resolve()
      return finish.promise
    })
    await cluster.broker(other).call('POST', '/v1/topics/t/records', { value: 'job' })
    await begun.promise
    await whileHanging(cluster, coordinator, async () => {
      finish.resolve()
      await pollUntilTrue(Date.now() + FAILOVER_TIMEOUT_MS, async () => {
        const answer = await fetch(cluster.urlOf(other) + queue)
        if (!answer.ok) return false
        const { backlog, leased } = (await answer.json()) as { backlog: number | null; leased: number }
        return backlog === 0 && leased === 0
      })
    })
    await worker.close()
    await running
    expect(failed).toEqual([])
    expect(await cluster.broker(other).call('GET', queue)).toMatchObject({ backlog: 0, leased: 0, dead: 0 })
  }))

const READERS: Readonly<Record<string, Partial<ConsumerOptions>>> = {
  socket: { transports: ['websocket'] },
  events: { transports: ['events'] },
  polls: { transports: ['poll'] },
  'member with a socket': { group: 'g1', transports: ['websocket'] },
  'member that polls': { group: 'g2', transports: ['poll'] },
}

test('consumers on every transport, group members and producers fail over if their broker hangs', () =>
  FailoverCluster.run(3, async (cluster) => {
    await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: 1 })
    const brokers = cluster.up.map((id) => cluster.urlOf(id))
    const seen: string[] = []
    const consumers = Object.entries(READERS).map(([name, options]) => {
      const consumer = new Consumer({ brokers, topics: 't', ...options })
      const take = (values: unknown[]): void => void seen.push(...values.map((value) => `${name}: ${String(value)}`))
      return { consumer, running: consumer.run(({ records }) => take(records.map(({ value }) => value))) }
    })
    const allOf = (value: string): string[] => Object.keys(READERS).map((name) => `${name}: ${value}`)
    const haveSeen = async (value: string): Promise<boolean> => allOf(value).every((line) => seen.includes(line))
    const producer = new Producer({ brokers })
    await producer.send('t', { value: 'before' })
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, () => haveSeen('before'))
    await waitForReplication(cluster, 't', '__groups')
    const { partitions } = await cluster.broker(1).call<Topic>('GET', '/v1/topics/t')
    await whileHanging(cluster, partitions[0].leader!, async () => {
      const deadline = Date.now() + FAILOVER_TIMEOUT_MS
      const sent = producer.send('t', { value: 'after' })
      await pollUntilTrue(deadline, () => haveSeen('after'))
      await sent
    })
    for (const { consumer } of consumers) void consumer.close()
    await Promise.all(consumers.map(({ running }) => running))
    await producer.close()
    // Group members may receive uncommitted records again, so they are excluded from the duplicate check.
    const isOnce = (line: string): boolean => !line.startsWith('member')
    const expected = [...allOf('before'), ...allOf('after')].filter(isOnce)
    expect(seen.filter(isOnce).toSorted()).toEqual(expected.toSorted())
  }))

/** Produces a value, retrying until it is acknowledged. An idempotency key prevents duplicates. */
async function produceWithRetries(url: string, value: string): Promise<void> {
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const headers = { 'idempotency-key': `once-${value}`, 'content-type': 'application/json' }
    const init = { method: 'POST', headers, body: JSON.stringify({ value }) }
    return (await fetch(`${url}/v1/topics/t/records`, init)).ok
  })
}
