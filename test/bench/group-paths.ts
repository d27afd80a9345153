// Consumer group benchmarks: group fetches compared with plain fetches, durable offset commits, the cost of idle
// groups, and the time to load committed offsets after a restart.

import { type BrokerProcess, createScratchFolder, pollUntilTrue } from '../support/broker-process.ts'
import { runConcurrently } from './at-once.ts'
import {
  type BenchContext,
  measuredBrokers,
  createBenchTopic,
  type BenchResultRow,
  postToAllBrokers,
} from './bench-world.ts'
import { compareVariants } from './comparison.ts'
import { encodeHttpRequest } from './load.ts'
import { PendingLongPolls } from './parked-polls.ts'
import { RECORDS_PER_JSON_BODY, JSON_CONTENT_TYPE, jsonBody } from './payloads.ts'
import { cpuSeconds, rssBytes, startBroker } from './servers.ts'

const MEMBERS = 16
const COMMITS_PER_S = 20_000
const COMMIT_CONNECTIONS = 128
const SETTLE_MS_MAX = 60_000
const JOIN_CONCURRENCY = 50
const IDLE_S = 5
const OFFSETS_PER_GROUP = 100
const START_MS_MAX = 60_000

interface GroupDescription {
  readonly state: string
  readonly partitions: readonly { readonly partition: number; readonly member: string | null }[]
}

/**
 * Benchmarks fetches and commits. Each member is assigned one partition, and all partitions contain the same records.
 */
export async function benchConsumerGroups(world: BenchContext): Promise<BenchResultRow[]> {
  const topic = await createBenchTopic(world, MEMBERS)
  const body = jsonBody()
  for (let p = 0; p < MEMBERS; p++)
    await postToAllBrokers(world, `/v1/topics/${topic}/partitions/${p}/records`, body, JSON_CONTENT_TYPE)
  const path = `/v1/groups/${topic}`
  const divided: string[][] = []
  for (const broker of measuredBrokers(world)) {
    for (let m = 0; m < MEMBERS; m++) await broker.call('PUT', `${path}/members/m${m}`, { topics: [topic] })
    divided.push((await waitForStableGroup(broker, path)).partitions.map(({ member }) => member!))
  }
  const holders = divided[0]
  if (divided.some((other) => other.join() !== holders.join()))
    throw new Error('the two executables assigned the partitions differently')
  return [
    ...(await benchGroupFetches(world, topic, path, holders)),
    ...(await benchOffsetCommits(world, topic, path, holders)),
  ]
}

/** Polls as every member until the group is stable. A member confirms revoked partitions by polling. */
async function waitForStableGroup(broker: BrokerProcess, path: string): Promise<GroupDescription> {
  for (const deadline = Date.now() + SETTLE_MS_MAX; ;) {
    for (let m = 0; m < MEMBERS; m++) await broker.call('POST', `${path}/members/m${m}/poll?limit=1`)
    const described = await broker.call<GroupDescription>('GET', path)
    if (described.state === 'stable') return described
    if (Date.now() > deadline) throw new Error(`the group is ${described.state}`)
  }
}

async function benchGroupFetches(
  world: BenchContext,
  topic: string,
  path: string,
  holders: readonly string[],
): Promise<BenchResultRow[]> {
  const rows: BenchResultRow[] = []
  for (const limit of [10, RECORDS_PER_JSON_BODY]) {
    const plain = holders.map((_, p) =>
      encodeHttpRequest('GET', `/v1/topics/${topic}/partitions/${p}/records?limit=${limit}`),
    )
    const group = holders.map((member) => encodeHttpRequest('POST', `${path}/members/${member}/poll?limit=${limit}`))
    const [anybody, member] = await compareVariants(world, [
      { name: 'plain', server: world.broker, connections: MEMBERS, requests: plain },
      { name: 'group', server: world.broker, connections: MEMBERS, requests: group },
    ])
    const common = { recordsPerRequest: limit, payloadBytes: anybody.replyBytes }
    rows.push({ path: `plain fetch of ${limit} records`, measured: anybody, ...common })
    rows.push({
      path: `group poll of ${limit} records`,
      measured: member,
      ...common,
      against: 'plain fetch',
      ratio: member.requestsPerSecond / anybody.requestsPerSecond,
    })
  }
  return rows
}

async function benchOffsetCommits(
  world: BenchContext,
  topic: string,
  path: string,
  holders: readonly string[],
): Promise<BenchResultRow[]> {
  const requests = Array.from({ length: RECORDS_PER_JSON_BODY }, (_, i) => {
    const partition = i % holders.length
    const offsets = [{ topic, partition, nextOffset: i + 1 }]
    return encodeHttpRequest(
      'PUT',
      `${path}/offsets`,
      JSON.stringify({ member: holders[partition], offsets }),
      JSON_CONTENT_TYPE,
    )
  })
  const [measured] = await compareVariants(world, [
    { name: 'commit', server: world.broker, connections: COMMIT_CONNECTIONS, requests, synced: true },
  ])
  return [
    {
      path: `single-offset commits, synced, n=${COMMIT_CONNECTIONS}`,
      measured,
      recordsPerRequest: 1,
      payloadBytes: 0,
      against: '20 000/s',
      ratio: measured.requestsPerSecond / COMMITS_PER_S,
      note: `mean sync time ${(measured.syncSeconds * 1000).toFixed(2)} ms`,
    },
  ]
}

// --- Idle groups ---

export async function benchIdleGroups(short: boolean): Promise<string[]> {
  const groupCount = short ? 100 : 1_000
  const each = 10
  const memberCount = groupCount * each
  const scratch = createScratchFolder('bench')
  const broker = await startBroker(scratch.folder)
  const pathOf = (i: number): string => `/v1/groups/g${Math.floor(i / each)}/members/m${i % each}`
  try {
    const before = rssBytes(broker.pid)
    const joining = performance.now()
    // The members join before the topic exists, so its partitions are assigned in one step without any revocation.
    await runConcurrently(memberCount, JOIN_CONCURRENCY, (i) => broker.call('PUT', pathOf(i), { topics: ['quiet'] }))
    const joinedMs = performance.now() - joining
    const joined = rssBytes(broker.pid)
    const spreading = performance.now()
    await broker.call('PUT', '/v1/topics/quiet', { partitions: each })
    await pollUntilTrue(Date.now() + SETTLE_MS_MAX, async () => {
      const { state, partitions } = await broker.call<GroupDescription>('GET', `/v1/groups/g${groupCount - 1}`)
      return state === 'stable' && partitions.length === each && partitions.every(({ member }) => member !== null)
    })
    const spreadMs = performance.now() - spreading
    const polls = await PendingLongPolls.open(
      broker.port,
      (i) => encodeHttpRequest('POST', `${pathOf(i)}/poll?wait=60s`),
      memberCount,
    )
    await Bun.sleep(1_000)
    const parked = rssBytes(broker.pid)
    const cpu = cpuSeconds(broker.pid)
    await Bun.sleep(IDLE_S * 1_000)
    const busy = (cpuSeconds(broker.pid) - cpu) / IDLE_S
    polls.close()
    const kilobytes = (bytes: number): string => (bytes / memberCount / 1_000).toFixed(1)
    return [
      `${groupCount} groups, ${memberCount} members: joined in ${joinedMs.toFixed(0)} ms, ${kilobytes(joined - before)} KB each; ` +
        `a new topic was assigned in all groups in ${spreadMs.toFixed(0)} ms`,
      `with one long poll per member: ${kilobytes(parked - before)} KB per member, RSS ${(parked / 1e6).toFixed(0)} MB; ` +
        `idle ${(busy * 100).toFixed(1)} % of a core`,
    ]
  } finally {
    await broker.kill()
    scratch.remove()
  }
}

/**
 * Measures the time from process start until all groups' offsets are available, compared with a broker that has only
 * one group.
 */
export async function benchGroupRestart(short: boolean): Promise<string[]> {
  const groupCount = short ? 100 : 1_000
  const scratch = createScratchFolder('bench')
  let broker = await startBroker(scratch.folder)
  try {
    await broker.call('PUT', '/v1/topics/many', { partitions: OFFSETS_PER_GROUP })
    const offsets = Array.from({ length: OFFSETS_PER_GROUP }, (_, p) => ({
      topic: 'many',
      partition: p,
      nextOffset: 0,
    }))
    await broker.call('PUT', '/v1/groups/first/offsets', { offsets })
    await broker.kill()
    const without = await startAndWaitForGroups(scratch.folder, 1)
    broker = without.broker
    await runConcurrently(groupCount - 1, JOIN_CONCURRENCY, (i) =>
      broker.call('PUT', `/v1/groups/g${i}/offsets`, { offsets }),
    )
    await broker.kill()
    const withAll = await startAndWaitForGroups(scratch.folder, groupCount)
    broker = withAll.broker
    return [
      `kill -9 with ${groupCount * OFFSETS_PER_GROUP} committed offsets in ${groupCount} groups: all loaded ` +
        `${withAll.ms.toFixed(0)} ms after process start (with ${OFFSETS_PER_GROUP} offsets: ${without.ms.toFixed(0)} ms)`,
    ]
  } finally {
    await broker.kill()
    scratch.remove()
  }
}

async function startAndWaitForGroups(
  folder: string,
  groupCount: number,
): Promise<{ broker: BrokerProcess; ms: number }> {
  const startedAt = performance.now()
  const broker = await startBroker(folder, [], { readyMs: START_MS_MAX })
  await pollUntilTrue(Date.now() + START_MS_MAX, async () => {
    const page = await broker.call<{ groups: unknown[] }>('GET', '/v1/groups?limit=1000')
    return page.groups.length >= groupCount
  })
  return { broker, ms: performance.now() - startedAt }
}
