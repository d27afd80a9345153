// Tests clusters of broker processes: any broker accepts any request, including streams, a dead voter can be replaced,
// and invalid joins are rejected with a reason.

import { expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

test('any broker can create, produce to and fetch from a topic, and serves the members of any group', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const topics = ['a', 'b', 'c', 'd', 'e', 'f']
    for (const [i, topic] of topics.entries()) {
      await cluster.broker((i % 3) + 1).call('PUT', `/v1/topics/${topic}`, { partitions: 2 })
    }
    const leaders = new Set<number | null>()
    for (const topic of topics) {
      const values: string[] = []
      for (const id of [1, 2, 3]) {
        const value = `from ${id}`
        values.push(value)
        const url = `${cluster.urlOf(id)}/v1/topics/${topic}/partitions/0/records`
        const sent = await fetch(url, { method: 'POST', body: value })
        expect([sent.status, await sent.text()]).toEqual([200, expect.any(String)])
      }
      for (const id of [1, 2, 3]) {
        const answer = await fetch(`${cluster.urlOf(id)}/v1/topics/${topic}/records`)
        const { records } = (await answer.json()) as { records: { value: string }[] }
        expect(records.map(({ value }) => value)).toEqual(values)
        const view = await cluster.broker(id).call<{ partitions: { leader: number }[] }>('GET', `/v1/topics/${topic}`)
        leaders.add(view.partitions[0].leader)
      }
    }
    expect(leaders).toEqual(new Set([1, 2, 3]))
    for (const [i, topic] of topics.entries()) {
      const group = `over-${topic}`
      const broker = cluster.broker((i % 3) + 1)
      await broker.setUp('PUT', `/v1/groups/${group}/members/me`, { topics: [topic] })
      const poll = await broker.call<{ records: unknown[] }>('POST', `/v1/groups/${group}/members/me/poll?wait=20s`)
      expect(poll.records).toHaveLength(3)
      const answers = await Promise.all(
        [1, 2, 3].map((id) => joinGroupOverSocket(cluster.urlOf(id), `${group}-${id}`, topic)),
      )
      expect(answers).toMatchObject(Array(3).fill({ op: 'subscribed' }))
    }
  }))

test('a produce request that auto-creates its topic returns created: true, even if another broker is the leader', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const led = new Set<string | null>()
    for (let i = 0; i < 9; i++) {
      const url = `${cluster.urlOf((i % 2) + 1)}/v1/topics/made-${i}/records`
      const first = await fetch(url, { method: 'POST', body: 'x' })
      led.add(first.headers.get('naru-leader'))
      expect(await first.json()).toMatchObject({ count: 1, created: true })
      expect(await (await fetch(url, { method: 'POST', body: 'y' })).json()).not.toHaveProperty('created')
    }
    expect(led.size).toBeGreaterThan(1)
  }))

interface SubscribeResponse {
  op: string
  code?: string
  leader?: { nodeId: number }
}

/** Subscribes to a group over a WebSocket and resolves to the first `subscribed` or `error` message. */
function joinGroupOverSocket(url: string, group: string, topic: string): Promise<SubscribeResponse> {
  const socket = new WebSocket(`${url.replace('http', 'ws')}/v1/ws`, ['naru.v1.json'])
  return new Promise((resolve, reject) => {
    socket.onerror = () => reject(new Error('the socket failed'))
    socket.onopen = () =>
      socket.send(JSON.stringify({ op: 'subscribe', id: 's', topics: [topic], group, member: 'ws' }))
    socket.onmessage = ({ data }) => {
      const answer = JSON.parse(String(data)) as SubscribeResponse & { problem?: Omit<SubscribeResponse, 'op'> }
      if (answer.op !== 'subscribed' && answer.op !== 'error') return
      socket.close()
      resolve({ ...answer, ...answer.problem })
    }
  })
}

/** Proxy environment variables that point to a closed port. */
const UNREACHABLE_PROXY_ENV = Object.fromEntries(
  ['HTTP_PROXY', 'HTTPS_PROXY', 'ALL_PROXY'].flatMap((name) =>
    [name, name.toLowerCase()].map((variable) => [variable, 'http://127.0.0.1:9']),
  ),
)

test('brokers connect to each other directly if proxy environment variables are set', () =>
  ClusterProcesses.run(
    2,
    async (cluster) => {
      for (const topic of ['a', 'b']) {
        await cluster.broker(1).setUp('PUT', `/v1/topics/${topic}`)
        const view = await cluster.broker(1).call<{ partitions: { leader: number }[] }>('GET', `/v1/topics/${topic}`)
        const other = view.partitions[0].leader === 1 ? 2 : 1
        const records = `${cluster.urlOf(other)}/v1/topics/${topic}/records`
        expect((await fetch(records, { method: 'POST', body: topic })).status).toBe(200)
        const answer = (await (await fetch(records)).json()) as { records: { value: string }[] }
        expect(answer.records.map(({ value }) => value)).toEqual([topic])
      }
    },
    [],
    UNREACHABLE_PROXY_ENV,
  ))

test('a broker that is not the leader forwards streaming uploads and follow=true fetches incrementally', () =>
  ClusterProcesses.run(2, async (cluster) => {
    for (const topic of ['a', 'b']) await cluster.broker(1).call('PUT', `/v1/topics/${topic}`)
    const { partitions } = await cluster.broker(1).call<{ partitions: { leader: number }[] }>('GET', '/v1/topics/a')
    const other = partitions[0].leader === 1 ? 2 : 1
    const records = `${cluster.urlOf(other)}/v1/topics/a/records`
    const followed = await fetch(`${records}?follow=true`, { headers: { accept: 'application/x-ndjson' } })
    const lines = followed.body!.pipeThrough(new TextDecoderStream()).getReader()
    let up!: ReadableStreamDefaultController<Uint8Array>
    const body = new ReadableStream<Uint8Array>({ start: (controller) => void (up = controller) })
    const upload = fetch(`${records}?split=lines`, { method: 'POST', body })
    for (const line of ['one', 'two', 'three']) {
      up.enqueue(new TextEncoder().encode(`${line}\n`))
      let seen = ''
      while (!seen.includes(line)) seen += (await lines.read()).value ?? ''
    }
    up.close()
    expect(((await (await upload).json()) as { count: number }).count).toBe(3)
    await lines.cancel()
  }))

test("a fourth broker replaces a dead voter, and a broker cannot join with a duplicate id, a wrong secret or another cluster's data", () =>
  ClusterProcesses.run(3, async (cluster) => {
    await cluster.kill(3)
    await cluster.startBroker(4)
    const vote = (method: string, id: number) =>
      cluster.broker(1).call<{ voters: number[] }>(method, `/v1/cluster/voters/${id}`)
    await waitUntil(async () => (await vote('PUT', 4)).voters.includes(4))
    await waitUntil(async () => (await vote('DELETE', 3)).voters.join() === '1,2,4')
    await cluster.settled(3)

    const refused = async (id: number, flags: readonly string[]): Promise<string> => {
      const broker = cluster.spawn(id, flags)
      expect(await broker.exited).toBe(1)
      return broker.output
    }
    const folder = (name: string): string[] => ['--data', join(cluster.folder, name)]
    expect(await refused(5, [...folder('new'), '--node-id', '2'])).toContain('use another --node-id')
    writeFileSync(join(cluster.folder, 'wrong'), 'another secret than the cluster has', { mode: 0o600 })
    const wrong = ['--cluster-secret-file', join(cluster.folder, 'wrong')]
    // The responding peer is not authenticated either, so the joining broker logs an error and retries instead of
    // exiting.
    const waiting = cluster.spawn(6, wrong)
    await waitUntil(async () => waiting.output.includes('the cluster secrets differ'))
    await waiting.kill()
    const alone = cluster.spawn(1, [...folder('other'), '--port', '0'])
    await alone.ready()
    await alone.kill()
    expect(await refused(7, [...folder('other'), '--node-id', '1'])).toContain('only an empty data directory can join')
    for (const id of cluster.up) expect((await cluster.status(id)).voters).toEqual([1, 2, 4])
  }))
