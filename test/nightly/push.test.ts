// Pushes 20,000 records from three brokers while brokers are killed and the endpoint fails, hangs and recovers.

import { expect, test } from 'bun:test'
import { Producer } from '../../src/client/index.ts'
import type { QueueView } from '../../src/edge/wire/index.ts'
import { waitUntil } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'
import { hasValidSignature, PushEndpoint, type PushedRequest } from '../support/push-endpoint.ts'

const RECORD_COUNT = 20_000
const KEY_COUNT = 200
/** The endpoint always rejects the records whose number is a multiple of this value. */
const POISON_EVERY = 997
const QUEUE_PATH = '/v1/topics/orders/queues/q'

type EndpointMode = 'flaky' | 'unavailable' | 'hanging' | 'healthy'

/** Responds according to `mode`, and logs the record number of each request. */
class OrderEndpoint {
  mode: EndpointMode = 'flaky'
  readonly accepted = new Set<number>()
  readonly arrivals: number[] = []
  /** The length of `arrivals` when each record was first accepted. */
  readonly acceptedAt = new Map<number, number>()
  readonly ids = new Map<number, Set<string>>()

  async respond({ body, headers }: PushedRequest): Promise<Response> {
    const n = Number(body.toString())
    this.arrivals.push(n)
    this.ids.set(n, (this.ids.get(n) ?? new Set<string>()).add(headers['webhook-id']))
    if (this.mode === 'hanging') return new Promise(() => {})
    if (this.mode === 'unavailable') return new Response(null, { status: 503 })
    if (n % POISON_EVERY === 0) return new Response(null, { status: 422 })
    if (this.mode === 'flaky' && Math.random() < 0.03) return new Response(null, { status: 500 })
    await Bun.sleep(Math.random() * 20)
    if (!this.accepted.has(n)) this.acceptedAt.set(n, this.arrivals.length)
    this.accepted.add(n)
    return new Response(null, { status: 204 })
  }
}

async function produceAll(cluster: ClusterProcesses): Promise<void> {
  const producer = new Producer({ brokers: cluster.up.map((id) => cluster.urlOf(id)) })
  for (let first = 0; first < RECORD_COUNT; first += KEY_COUNT)
    await Promise.all(
      Array.from({ length: KEY_COUNT }, (_, i) => producer.send('orders', { key: `k${i}`, value: first + i })),
    )
  await producer.close()
}

async function findCoordinator(cluster: ClusterProcesses): Promise<number> {
  const [first] = cluster.up
  let leader: string | null = null
  await waitUntil(async () => {
    const { ok, headers } = await fetch(cluster.urlOf(first) + QUEUE_PATH)
    leader = headers.get('naru-leader')
    return ok
  })
  return cluster.up.find((id) => cluster.urlOf(id) === leader) ?? first
}

test(
  'every pushed record is delivered or dead-lettered in key order, despite broker kills and endpoint failures',
  () =>
    ClusterProcesses.run(3, async (cluster) => {
      using server = new PushEndpoint()
      const endpoint = new OrderEndpoint()
      const call = <Body>(method: string, path: string, body?: object): Promise<Body> =>
        cluster.broker(cluster.up[0]).call<Body>(method, path, body)
      await call('PUT', '/v1/topics/orders', { partitions: 4 })
      const push = { url: server.url, concurrency: 32, timeoutMs: 1_000 }
      // The rate limit makes the delivery last long enough for all faults to occur during it.
      const settings = { push, order: 'key', attemptsMax: 8, backoffMs: [50, 200], ratePerS: 300 }
      const secret = (await call<QueueView>('PUT', QUEUE_PATH, settings)).push!.secret!
      let invalidCount = 0
      server.respond = (request) => {
        if (!hasValidSignature(request, secret)) invalidCount++
        return endpoint.respond(request)
      }
      await produceAll(cluster)

      const restart = async (id: number): Promise<void> => {
        await cluster.kill(id)
        await findCoordinator(cluster)
        await cluster.startBroker(id)
        await cluster.settled(3)
      }
      const failUntilDown = async (mode: EndpointMode): Promise<void> => {
        endpoint.mode = mode
        await waitUntil(async () => (await call<QueueView>('GET', QUEUE_PATH)).push?.status.state === 'down')
        await Bun.sleep(4_000)
        endpoint.mode = 'flaky'
      }
      const faults = [
        async () => restart(await findCoordinator(cluster)),
        () => failUntilDown('unavailable'),
        async () => {
          const coordinator = await findCoordinator(cluster)
          await restart(cluster.up.find((id) => id !== coordinator)!)
        },
        () => failUntilDown('hanging'),
        async () => restart(await findCoordinator(cluster)),
      ]
      for (const [i, injectFault] of faults.entries()) {
        await waitUntil(() => endpoint.accepted.size >= 1_000 * (i + 1))
        expect(endpoint.accepted.size).toBeLessThan(RECORD_COUNT - KEY_COUNT)
        await injectFault()
      }
      endpoint.mode = 'healthy'
      await call('PUT', QUEUE_PATH, { ratePerS: null })

      let dead = new Set<number>()
      await waitUntil(async () => {
        const queue = await call<QueueView>('GET', QUEUE_PATH)
        if (queue.backlog !== 0 || queue.ready + queue.leased + queue.waiting > 0) return false
        const { records } = await call<{ records: { value: number }[] }>(
          'GET',
          '/v1/topics/orders.q.dead/records?limit=10000',
        )
        dead = new Set(records.map(({ value }) => value))
        return records.length === queue.dead && dead.size === queue.dead
      })
      const all = Array.from({ length: RECORD_COUNT }, (_, n) => n)
      const { accepted, acceptedAt, arrivals, ids } = endpoint
      console.log(`${arrivals.length} requests, ${accepted.size} records accepted, ${dead.size} dead-lettered`)
      expect(invalidCount).toBe(0)
      expect(all.filter((n) => !accepted.has(n) && !dead.has(n))).toEqual([])
      expect([...dead].sort((a, b) => a - b)).toEqual(all.filter((n) => n % POISON_EVERY === 0))
      expect(all.filter((n) => ids.get(n)?.size !== 1)).toEqual([])
      expect(new Set(all.flatMap((n) => [...ids.get(n)!])).size).toBe(RECORD_COUNT)
      // Each request repeats the previous record of its key, or carries the next one after the previous one has finished.
      const latestByKey = new Map<number, number>()
      const outOfOrder = arrivals.filter((n, at) => {
        const previous = latestByKey.get(n % KEY_COUNT) ?? (n % KEY_COUNT) - KEY_COUNT
        latestByKey.set(n % KEY_COUNT, n)
        const isFinished = previous < 0 || dead.has(previous) || acceptedAt.get(previous)! <= at
        return n !== previous && !(n === previous + KEY_COUNT && isFinished)
      })
      expect(outOfOrder).toEqual([])
    }),
  900_000,
)
