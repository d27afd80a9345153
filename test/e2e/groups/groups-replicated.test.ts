// Tests consumer groups on a three-broker cluster of the executable. Any broker accepts requests for any group, and
// committed offsets survive the loss of the coordinator. The new leader of a group's `__groups` partition becomes its
// coordinator.

import { expect, test } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { FailoverCluster } from '../../support/cluster.ts'
import { expectWithinTimeLimit } from '../../support/time-limit.ts'
import { SKIPS_REPETITIONS } from '../../support/repetitions.ts'

const WAIT_TIMEOUT_MS = 90_000
const GROUPS = Array.from({ length: 12 }, (_, i) => `g${String(i).padStart(2, '0')}`)
/** Statuses that mean the request had no effect or an unknown outcome. These tests retry on both. */
const RETRYABLE_STATUSES = new Set([503, 504])
/** Longest allowed failover time. A paused broker loses leadership when its 3 s session expires. */
const FAILOVER_MS_MAX = 10_000

interface JsonResponse {
  readonly status: number
  readonly body: Record<string, unknown>
}

async function sendRequest(url: string, method: string, path: string, body?: unknown): Promise<JsonResponse> {
  const sent = body === undefined ? {} : { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }
  const init = { method, proxy: '', signal: AbortSignal.timeout(15_000), ...sent }
  const answer = await fetch(url + path, init)
  return { status: answer.status, body: (await answer.json()) as JsonResponse['body'] }
}

/**
 * Sends a request to broker `id`, retries on 503 and 504, and returns the body. Throws if the final status is not 200.
 */
async function requestWithRetry(
  cluster: FailoverCluster,
  id: number,
  method: string,
  path: string,
  body?: unknown,
): Promise<JsonResponse['body']> {
  let last: JsonResponse = { status: 0, body: {} }
  await pollUntilTrue(
    Date.now() + WAIT_TIMEOUT_MS,
    async () => {
      last = await sendRequest(cluster.urlOf(id), method, path, body)
      return !RETRYABLE_STATUSES.has(last.status)
    },
    50,
  ).catch(() => {})
  if (last.status !== 200) throw new Error(`${method} ${path} at broker ${id}: ${JSON.stringify(last)}`)
  return last.body
}

async function waitForFullIsr(cluster: FailoverCluster, topic: string): Promise<void> {
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const { body } = await sendRequest(cluster.urlOf(cluster.up[0]), 'GET', `/v1/topics/${topic}`)
    const partitions = body['partitions'] as { leader: number | null; isr: number[] }[]
    return partitions.every(({ leader, isr }) => leader !== null && isr.length === cluster.up.length)
  })
}

async function withThreeBrokers(use: (cluster: FailoverCluster) => Promise<void>): Promise<void> {
  await FailoverCluster.run(3, async (cluster) => {
    await use(cluster)
  })
}

const fetchCommittedOffsets = async (cluster: FailoverCluster, id: number, group: string): Promise<unknown> => {
  const { offsets } = await requestWithRetry(cluster, id, 'GET', `/v1/groups/${group}/offsets`)
  return (offsets as { nextOffset: number }[]).map(({ nextOffset }) => nextOffset)
}

test('offsets committed through one broker are readable through every broker, also after the coordinator is killed', () =>
  withThreeBrokers(async (cluster) => {
    await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: 1 })
    await waitForFullIsr(cluster, 't')
    await cluster.broker(1).call(
      'POST',
      '/v1/topics/t/records',
      Array.from({ length: 20 }, (_, value) => ({ value })),
    )
    const place = (nextOffset: number): object => ({ offsets: [{ topic: 't', partition: 0, nextOffset }] })
    // The first commits create `__groups`, concurrently through all three brokers.
    await Promise.all(
      GROUPS.map((group, i) => requestWithRetry(cluster, 1 + (i % 3), 'PUT', `/v1/groups/${group}/offsets`, place(i))),
    )
    for (const id of cluster.up) {
      const { groups } = await requestWithRetry(cluster, id, 'GET', '/v1/groups')
      expect((groups as { group: string }[]).map(({ group }) => group)).toEqual(GROUPS)
      for (const [i, group] of GROUPS.entries()) expect(await fetchCommittedOffsets(cluster, id, group)).toEqual([i])
    }
    const page = await requestWithRetry(cluster, 2, 'GET', '/v1/groups?limit=5&after=g01')
    expect(page).toEqual({
      groups: GROUPS.slice(2, 7).map((group) => ({ group, state: 'empty', members: 0 })),
      after: 'g06',
    })

    await waitForFullIsr(cluster, '__groups')
    const leaders = (await cluster.broker(1).call<{ partitions: { leader: number }[] }>('GET', '/v1/topics/__groups'))
      .partitions
    expect(new Set(leaders.map(({ leader }) => leader)).size).toBe(3)
    const controller = await cluster.controller()
    const dead = cluster.up.find((id) => id !== controller)!
    await cluster.kill(dead)
    const [left] = cluster.up
    for (const [i, group] of GROUPS.entries()) {
      expect(await fetchCommittedOffsets(cluster, left, group)).toEqual([i])
      await requestWithRetry(cluster, left, 'PUT', `/v1/groups/${group}/offsets`, place(i + 1))
    }
    const { groups } = await requestWithRetry(cluster, left, 'GET', '/v1/groups')
    expect((groups as unknown[]).length).toBe(GROUPS.length)

    await cluster.startBroker(dead)
    await waitForFullIsr(cluster, '__groups')
    for (const id of cluster.up) {
      for (const [i, group] of GROUPS.entries())
        expect(await fetchCommittedOffsets(cluster, id, group)).toEqual([i + 1])
    }
  }))

interface PollResponse {
  readonly records: { partition: number; offset: number; value: number }[]
  readonly cursor: string
}

// test/client/coordinators.test.ts also consumes across a failover.
test.skipIf(SKIPS_REPETITIONS)(
  'a group consumes partitions of several leaders through any broker, and resumes after a leader is killed',
  () =>
    withThreeBrokers(async (cluster) => {
      const partitions = 6
      await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions })
      await waitForFullIsr(cluster, 't')
      const produce = async (from: number, to: number): Promise<void> => {
        for (let partition = 0; partition < partitions; partition++) {
          const values = Array.from({ length: to - from }, (_, i) => ({ value: from + i }))
          await requestWithRetry(cluster, cluster.up[0], 'POST', `/v1/topics/t/partitions/${partition}/records`, values)
        }
      }
      await produce(0, 10)
      const member = '/v1/groups/readers/members/m'
      const seen = new Map<number, number[]>()
      let cursor = ''
      /** Polls the brokers in turn until `count` records of each partition have arrived, and checks their order. */
      const readUpTo = async (count: number): Promise<void> => {
        await pollUntilTrue(
          Date.now() + WAIT_TIMEOUT_MS,
          async () => {
            for (const id of cluster.up) {
              const answer = await sendRequest(
                cluster.urlOf(id),
                'POST',
                `${member}/poll?wait=1s&limit=7&commit=${cursor}`,
              )
              if (answer.status === 409) await requestWithRetry(cluster, id, 'PUT', member, { topics: ['t'] })
              if (answer.status !== 200) continue
              const polled = answer.body as unknown as PollResponse
              if (polled.cursor !== '') cursor = polled.cursor
              for (const { partition, value } of polled.records) {
                seen.set(partition, [...(seen.get(partition) ?? []), value])
              }
            }
            return seen.size === partitions && [...seen.values()].every((values) => values.length >= count)
          },
          10,
        ).catch(() => {})
        const expected = Array.from({ length: count }, (_, i) => i)
        for (let partition = 0; partition < partitions; partition++) expect(seen.get(partition)).toEqual(expected)
      }
      await requestWithRetry(cluster, 2, 'PUT', member, { topics: ['t'] })
      await readUpTo(10)
      const lags = async (id: number): Promise<unknown[]> => {
        const { partitions: places } = await requestWithRetry(cluster, id, 'GET', '/v1/groups/readers')
        return (places as { lag: number | null }[]).map(({ lag }) => lag)
      }
      await requestWithRetry(cluster, 3, 'POST', `${member}/poll?commit=${cursor}`)
      await produce(10, 15)
      for (const id of cluster.up) expect(await lags(id)).toEqual(Array.from({ length: partitions }, () => 5))
      // Only the group's coordinator exports its lag. The value covers all partitions, including those that other
      // brokers lead.
      const series = 'naru_group_lag_records{group="readers",topic="t"} '
      const told = await Promise.all(cluster.up.map(async (id) => (await fetch(`${cluster.urlOf(id)}/metrics`)).text()))
      const lines = told.flatMap((text) => text.split('\n').filter((line) => line.startsWith(series)))
      expect(lines).toEqual([`${series}${5 * partitions}`])

      await waitForFullIsr(cluster, '__groups')
      const controller = await cluster.controller()
      const dead = cluster.up.find((id) => id !== controller)!
      await cluster.kill(dead)
      await readUpTo(15)
      await produce(15, 20)
      await readUpTo(20)
      await cluster.startBroker(dead)
      await readUpTo(20)
    }),
)

test('from=latest and an offset reset apply to all partitions, including those led by other brokers', () =>
  withThreeBrokers(async (cluster) => {
    await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: 6 })
    await waitForFullIsr(cluster, 't')
    const values = Array.from({ length: 4 }, (_, value) => ({ value }))
    for (let partition = 0; partition < 6; partition++) {
      await requestWithRetry(cluster, 1, 'POST', `/v1/topics/t/partitions/${partition}/records`, values)
    }
    await requestWithRetry(cluster, 1, 'PUT', '/v1/groups/late/members/m', { topics: ['t'], from: 'latest' })
    for (const id of cluster.up) expect(await fetchCommittedOffsets(cluster, id, 'late')).toEqual([4, 4, 4, 4, 4, 4])
    await requestWithRetry(cluster, 2, 'DELETE', '/v1/groups/late/members/m')
    const reset = await requestWithRetry(cluster, 3, 'POST', '/v1/groups/late/offsets/reset', { to: '-1' })
    expect((reset['offsets'] as { nextOffset: number }[]).map(({ nextOffset }) => nextOffset)).toEqual([
      3, 3, 3, 3, 3, 3,
    ])
    expect(await fetchCommittedOffsets(cluster, 1, 'late')).toEqual([3, 3, 3, 3, 3, 3])
  }))

test('a coordinator that was paused during a failover does not respond from stale group state when it resumes', () =>
  withThreeBrokers(async (cluster) => {
    await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: 1 })
    await requestWithRetry(cluster, 1, 'PUT', '/v1/groups/g00/offsets', { offsets: [] })
    await waitForFullIsr(cluster, '__groups')
    const controller = await cluster.controller()
    // Choose a group whose coordinator is not the controller, so that missed heartbeats end its leadership.
    const { group, paused } = await findGroupWithRemoteCoordinator(cluster, controller)
    const member = `/v1/groups/${group}/members/m`
    await requestWithRetry(cluster, controller, 'PUT', member, { topics: ['t'], sessionMs: 60_000 })
    process.kill(cluster.broker(paused).pid, 'SIGSTOP')
    const answers: Promise<JsonResponse>[] = []
    try {
      // A new coordinator removes the member. By then, the request that was forwarded to the paused broker has been
      // abandoned.
      const startMs = performance.now()
      await requestWithRetry(cluster, controller, 'DELETE', member)
      expectWithinTimeLimit(performance.now() - startMs, FAILOVER_MS_MAX)
      // These requests wait in the paused broker's socket buffers until it resumes.
      for (let i = 0; i < 8; i++) answers.push(sendRequest(cluster.urlOf(paused), 'POST', `${member}/heartbeat`))
      for (let i = 0; i < 8; i++) answers.push(sendRequest(cluster.urlOf(paused), 'POST', `${member}/poll`))
      for (let i = 0; i < 8; i++) answers.push(sendRequest(cluster.urlOf(paused), 'GET', `/v1/groups/${group}`))
      await Bun.sleep(200)
    } finally {
      process.kill(cluster.broker(paused).pid, 'SIGCONT')
    }
    for (const { status, body } of await Promise.all(answers)) {
      if (status === 200) expect(body['members']).toEqual([])
      else expect([409, 503]).toContain(status)
    }
  }))

/**
 * Finds a group whose coordinator is not broker `nodeId`, by reading the `naru-leader` header of that broker's
 * responses.
 */
async function findGroupWithRemoteCoordinator(
  cluster: FailoverCluster,
  nodeId: number,
): Promise<{ group: string; paused: number }> {
  for (let i = 0; ; i++) {
    const group = `elsewhere-${i}`
    const answer = await fetch(`${cluster.urlOf(nodeId)}/v1/groups/${group}/offsets`, {
      method: 'PUT',
      body: '{"offsets":[]}',
      headers: { 'content-type': 'application/json' },
    })
    const leader = answer.headers.get('naru-leader')
    const paused = cluster.up.find((id) => cluster.urlOf(id) === leader)
    if (answer.status === 200 && paused !== undefined) return { group, paused }
  }
}
