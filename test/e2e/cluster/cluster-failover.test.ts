// Tests failover in a cluster of three broker processes that loses its controller or a partition leader.

import { expect, test } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { expectWithinTimeLimit } from '../../support/time-limit.ts'
import { runFailoverSoak } from '../soak/failover-run.ts'

/**
 * Maximum failover time. It is looser than the limit of `scripts/soak --failovers`, because other tests run
 * concurrently.
 */
const FAILOVER_MS_MAX = 8_000
/** Timeout for waits that have no specified time limit. It is generous so that a slow host does not fail the test. */
const WAIT_TIMEOUT_MS = 20_000

test('failover takes seconds and loses no acknowledged record if a broker is killed, paused or stopped', async () => {
  const faults = ['leader killed', 'controller killed', 'controller paused', 'stopped'] as const
  const figures = await runFailoverSoak({ rounds: 1, faults })
  for (const fault of faults) expectWithinTimeLimit(figures.get(fault)!.longestMs, FAILOVER_MS_MAX)
})

test('a single-replica topic is offline while its broker is down, and other topics stay writable', () =>
  ClusterProcesses.run(3, async (cluster) => {
    for (const id of [1, 2, 3]) await cluster.broker(1).call('PUT', `/v1/topics/t${id}`, { replicationFactor: 1 })
    const views = await Promise.all(
      [1, 2, 3].map(async (id) => {
        const view = await cluster.broker(1).call<{ partitions: { leader: number }[] }>('GET', `/v1/topics/t${id}`)
        return [view.partitions[0].leader, `t${id}`] as const
      }),
    )
    const topicOf = new Map(views)
    const gone = topicOf.get(3)!
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      return (await fetch(`${cluster.urlOf(1)}/v1/topics/${gone}/records`, { method: 'POST', body: 'x' })).ok
    })
    expect(await cluster.broker(3).stop()).toBe(0)
    await cluster.kill(3)
    const ask = (id = 1): Promise<Response> => fetch(`${cluster.urlOf(id)}/v1/topics/${gone}/records`)
    for (const id of cluster.up) {
      await pollUntilTrue(
        Date.now() + WAIT_TIMEOUT_MS,
        async () => ((await (await ask(id)).json()) as { code?: string }).code === 'no-leader',
      )
    }
    const refused = await fetch(`${cluster.urlOf(2)}/v1/topics/${gone}/records`, { method: 'POST', body: 'y' })
    expect([refused.status, await refused.json()]).toMatchObject([503, { code: 'no-leader', outcome: 'none' }])
    const other = topicOf.get(2)!
    const kept = await fetch(`${cluster.urlOf(1)}/v1/topics/${other}/records`, { method: 'POST', body: 'z' })
    expect(kept.status).toBe(200)
    await cluster.startBroker(3)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const { records = [] } = (await (await ask()).json()) as { records?: { value: string }[] }
      return records.map(({ value }) => value).join() === 'x'
    })
  }))

test('during a controller failover, every broker lists all topics whose creation was acknowledged', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const acked: { topic: string; atMs: number }[] = []
    const missed: string[] = []
    let lists = 0
    let isOver = false
    const ask = (id: number, path: string, method = 'GET'): Promise<Response | null> =>
      fetch(cluster.urlOf(id) + path, { method, signal: AbortSignal.timeout(8_000) }).catch(() => null)
    const writer = async (id: number): Promise<void> => {
      for (let i = 0; !isOver; i++) {
        const topic = `w${id}-${i}`
        const answer = await ask(id, `/v1/topics/${topic}`, 'PUT')
        if (answer?.status === 201) acked.push({ topic, atMs: performance.now() })
        await Bun.sleep(answer === null ? 50 : 5)
      }
    }
    const reader = async (id: number): Promise<void> => {
      while (!isOver) {
        const fromMs = performance.now()
        const answer = await ask(id, '/v1/topics?limit=1000')
        if (answer?.status !== 200) {
          await Bun.sleep(50)
          continue
        }
        lists++
        const { topics } = (await answer.json()) as { topics: { topic: string }[] }
        const seen = new Set(topics.map(({ topic }) => topic))
        for (const { topic, atMs } of acked) if (atMs < fromMs && !seen.has(topic)) missed.push(`${topic} at ${id}`)
      }
    }
    const work = [1, 2, 3].flatMap((id) => [writer(id), reader(id)])
    await pollUntilTrue(Date.now() + 10_000, async () => acked.length > 20)
    const dead = await cluster.controller()
    const before = acked.length
    await cluster.kill(dead)
    await pollUntilTrue(Date.now() + 10_000, async () => acked.length > before + 20)
    isOver = true
    await Promise.all(work)
    expect(missed).toEqual([])
    expect(lists).toBeGreaterThan(20)
  }))
