// Tests queues in a cluster: access through any broker, and failover when a broker is lost.

import { expect, test } from 'bun:test'
import { Producer, type Queue, Worker } from '../../../src/client/index.ts'
import { pollUntilTrue, waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

const JOB_COUNT = 3_000
const QUEUES = ['a', 'b', 'c', 'd']
const WAIT_TIMEOUT_MS = 60_000

interface QueueCounts {
  queue: string
  backlog: number | null
  leased: number
}

/**
 * Asserts that a group member can retry records of all partitions through any broker, and that each record is copied to
 * the retry topic once.
 */
async function expectRetryThroughEveryBroker(cluster: ClusterProcesses): Promise<void> {
  const member = '/v1/groups/g/members/m'
  const records = [0, 1, 2].map((partition) => ({ topic: 'tries', partition, offset: 0 }))
  await cluster.broker(1).setUp('PUT', '/v1/topics/tries', { partitions: records.length })
  for (const { partition } of records) {
    await cluster.broker(1).call('POST', `/v1/topics/tries/partitions/${partition}/records`, { value: partition })
  }
  await cluster.broker(2).call('PUT', member, { topics: ['tries', 'g.retry'] })
  for (const id of cluster.up) {
    const retried = await cluster.broker(id).call('POST', `${member}/retry`, { records })
    expect(retried).toEqual({ records: records.map(() => ({ topic: 'g.retry', attempts: 1 })) })
  }
  const copies = await cluster.broker(1).call<{ records: unknown[] }>('GET', '/v1/topics/g.retry/records')
  expect(copies.records).toHaveLength(records.length)
}

/** Asserts that every broker serves a worker and accepts a WebSocket receiver. */
async function expectReceiveThroughEveryBroker(cluster: ClusterProcesses): Promise<void> {
  const replies: unknown[] = []
  for (const id of cluster.up) {
    const jobs: unknown[] = []
    const worker = new Worker({ brokers: cluster.urlOf(id), topic: 'jobs', queue: 'b' })
    const running = worker.run(({ value }) => void jobs.push(value))
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => jobs.length > 0)
    await worker.close()
    await running
    replies.push(await probeWebSocketReceive(cluster.urlOf(id)))
  }
  expect(replies).toEqual(cluster.up.map(() => 'ok'))
}

/** Asserts that any broker creates a queue together with its topic, and lists the queues of all coordinators. */
async function expectTopicCreationThroughEveryBroker(cluster: ClusterProcesses): Promise<void> {
  const topics = [1, 2, 3, 4, 5, 6].map((n) => `fresh-${n}`)
  for (const [i, topic] of topics.entries()) {
    const broker = cluster.broker(cluster.up[i % cluster.up.length])
    expect(await broker.call<object>('PUT', `/v1/topics/${topic}/queues/q`, { inFlightMax: 2 })).toMatchObject({
      inFlightMax: 2,
    })
  }
  for (const id of cluster.up) {
    const page = await cluster.broker(id).call<object>('GET', '/v1/queues?q=fresh-&limit=5')
    expect(page).toMatchObject({ queues: topics.slice(0, 5).map((topic) => ({ topic })), after: 'fresh-5/q' })
  }
}

/** Asserts that every broker describes the receivers and delayed jobs of queues on all coordinators. */
async function expectDescriptionThroughEveryBroker(cluster: ClusterProcesses): Promise<void> {
  const sockets = cluster.up.map((id) => {
    const socket = new WebSocket(`${cluster.urlOf(id).replace('http', 'ws')}/v1/ws`)
    const receive = { op: 'receive', id: 's', topic: 'fresh-1', queue: 'q', receiver: `socket-${id}` }
    socket.onopen = () => socket.send(JSON.stringify(receive))
    return socket
  })
  const counts = [1, 2, 3, 4, 5, 6]
  for (const n of counts) {
    const records = Array.from({ length: n }, (_, value) => ({ value }))
    await cluster.broker(1).call('POST', `/v1/topics/fresh-${n}/records?delay=1h`, { records })
  }
  const expected = JSON.stringify([counts, cluster.up.map((id) => `socket-${id} websocket`)])
  for (const id of cluster.up) {
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const { queues } = await cluster.broker(id).call<{ queues: Queue[] }>('GET', '/v1/queues?q=fresh-')
      const receivers = queues[0].receivers.map(({ name, transport }) => `${name} ${transport}`)
      return JSON.stringify([queues.map(({ jobs }) => jobs.delayed), receivers]) === expected
    })
  }
  for (const socket of sockets) socket.close()
}

interface SocketResponse {
  readonly op: string
  readonly id?: string
  readonly problem?: { readonly leader?: { readonly address: string } }
}

async function probeWebSocketReceive(url: string): Promise<unknown> {
  const socket = new WebSocket(`${url.replace('http', 'ws')}/v1/ws`)
  const replies = new Promise((resolve, reject) => {
    socket.addEventListener('close', reject)
    socket.addEventListener('message', ({ data }) => {
      const { op, id, problem } = JSON.parse(String(data)) as SocketResponse
      if (id === 'r') resolve(problem === undefined ? op : problem.leader?.address)
    })
  })
  socket.addEventListener('open', () => {
    socket.send(JSON.stringify({ op: 'receive', id: 'r', topic: 'jobs', queue: 'b', credit: 1 }))
  })
  try {
    return await replies
  } finally {
    socket.close()
  }
}

test('queues are usable through any broker, and all jobs complete if the queue coordinator is killed', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const brokers = cluster.up.map((id) => cluster.urlOf(id))
    await cluster.broker(1).setUp('PUT', '/v1/topics/jobs', { partitions: 3 })
    // Several queues are created so that their coordinators are spread over the brokers.
    for (const queue of QUEUES) await cluster.broker(2).call('PUT', `/v1/topics/jobs/queues/${queue}`)
    const producer = new Producer({ brokers })
    for (let n = 0; n < JOB_COUNT; n++) await producer.add('jobs', { value: n })
    await producer.close()
    for (const id of cluster.up) {
      const { queues } = await cluster.broker(id).call<{ queues: QueueCounts[] }>('GET', '/v1/topics/jobs/queues')
      expect(queues.map(({ queue, backlog }) => [queue, backlog])).toEqual(QUEUES.map((queue) => [queue, JOB_COUNT]))
    }
    await expectTopicCreationThroughEveryBroker(cluster)
    await expectDescriptionThroughEveryBroker(cluster)
    await expectRetryThroughEveryBroker(cluster)
    await expectReceiveThroughEveryBroker(cluster)
    const done = new Set<unknown>()
    const worker = { brokers, topic: 'jobs', queue: 'a', concurrency: 50, leaseMs: 5_000 }
    const workers = [1, 2, 3].map(() => new Worker(worker))
    const running = workers.map((one) => one.run(({ value }) => void done.add(value)))
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => done.size > JOB_COUNT / 10)
    const asked = await fetch(`${cluster.urlOf(2)}/v1/topics/jobs/queues/a`)
    const coordinator = cluster.up.find((id) => cluster.urlOf(id) === asked.headers.get('naru-leader')) ?? 2
    await cluster.kill(coordinator)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => done.size === JOB_COUNT)
    await Promise.all(workers.map((one) => one.close()))
    await Promise.all(running)
    const left = await cluster.broker(cluster.up[0]).call<QueueCounts>('GET', '/v1/topics/jobs/queues/a')
    expect(left).toMatchObject({ backlog: 0, leased: 0 })
  })
})

test("every broker refuses to redrive or delete a queue's dead records while they cannot be copied to the dead-letter topic", async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const one = cluster.broker(1)
    await one.call('PUT', '/v1/topics/letters', { config: { minInSyncReplicas: 3 } })
    await one.call('PUT', '/v1/topics/jobs')
    const queue = '/v1/topics/jobs/queues/q'
    await one.call('PUT', queue, { attemptsMax: 1, deadLetter: 'letters' })
    await cluster.kill(3)
    await one.call('POST', '/v1/topics/jobs/records', { value: 1 })
    const received = await one.call<{ records: { receipt: string }[] }>('POST', `${queue}/receive?wait=20s`)
    const receipts = received.records.map(({ receipt }) => receipt)
    await one.call('POST', `${queue}/nack`, { receipts })
    const asks = [
      ['POST', '/redrive'],
      ['DELETE', '/dead'],
      ['DELETE', ''],
    ] as const
    const deadline = Date.now() + WAIT_TIMEOUT_MS
    const answers = cluster.up.flatMap((id) =>
      asks.map(async ([method, path]) => {
        for (;;) {
          const answer = await fetch(`${cluster.urlOf(id)}${queue}${path}`, { method })
          const { code, outcome } = (await answer.json()) as { code?: string; outcome?: string }
          // With one broker down, a stall of either survivor can cost the coordinator its lease for a moment.
          const isTransient = code === 'not-coordinator' && outcome === 'none'
          if (!isTransient || Date.now() > deadline) return [answer.status, code]
          await Bun.sleep(100)
        }
      }),
    )
    expect(await Promise.all(answers)).toEqual(answers.map(() => [503, 'copies-pending']))
  })
})

test('a receive through another broker acknowledges first, and ends when its client leaves or that broker stops', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const path = '/v1/topics/jobs/queues/q'
    await waitUntil(() => cluster.broker(1).call('PUT', path, { results: 'out' }).then(Boolean))
    const post = (id: number, action: string, body?: object, signal?: AbortSignal): Promise<Response> =>
      fetch(`${cluster.urlOf(id)}${path}/${action}`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify(body),
        signal,
      })
    const other = (await post(1, 'receive')).headers.has('naru-leader') ? 1 : 2
    const receive = async (body?: object) =>
      (await (await post(other, 'receive?wait=20s', body)).json()) as { records: { receipt: string }[] }

    await post(other, 'receive?wait=60s', undefined, AbortSignal.timeout(300)).catch(() => {})
    await Bun.sleep(500)
    await cluster.broker(other).produce('jobs', [{ value: 1 }, { value: 2 }, { value: 3 }])
    const first = await receive()
    expect(first.records).toMatchObject([{ value: 1, attempt: 1 }])
    const receipts = [first.records[0].receipt, '0.2.unknown']
    const second = await receive({ receipts })
    expect(second).toMatchObject({ records: [{ value: 2 }], lost: [receipts[1]] })
    // The call escapes the JSON of this result once more, which doubles its size.
    const third = await receive({ receipts: [second.records[0].receipt], values: ['"'.repeat(500_000)] })
    expect(third).toMatchObject({ records: [{ value: 3 }], lost: [] })

    const waiting = post(other, 'receive?wait=60s', { receipts: [third.records[0].receipt] })
    await waitUntil(async () => (await cluster.broker(3).call<{ completed: number }>('GET', path)).completed === 3)
    await cluster.stop(other)
    expect(await (await waiting).json()).toMatchObject({ records: [], lost: [] })
  })
})
