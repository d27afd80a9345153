// Applies each kind of cut to the leader of a partition while a client writes to it. `network-cuts.test.ts` runs this
// script in an empty network namespace.

import assert from 'node:assert/strict'
import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { NamespacedCluster } from './namespaced-cluster.ts'

interface Cut {
  readonly name: string
  readonly inbound: boolean
  readonly outbound: boolean
  /** Longer packets are dropped. */
  readonly bytesMax: number
  /** If true, the link between the leader and the controller is cut too. */
  readonly includesController?: true
}

const CUTS: readonly Cut[] = [
  { name: 'leader cut off from its followers', inbound: true, outbound: true, bytesMax: 0 },
  { name: 'leader cannot hear its followers', inbound: true, outbound: false, bytesMax: 0 },
  { name: 'followers cannot hear the leader', inbound: false, outbound: true, bytesMax: 0 },
  { name: 'large packets between leader and followers', inbound: true, outbound: true, bytesMax: 1_200 },
  { name: 'large packets to the leader', inbound: true, outbound: false, bytesMax: 1_200, includesController: true },
]
const CUT_MS = 30_000
const WRITE_INTERVAL_MS = 200
const WRITE_GAP_MS_MAX = 15_000 + 2 * WRITE_INTERVAL_MS
/** The extra time for `peer-down`, which takes 8 s of silence, 10 s without a link, the next evaluation and 10 s more. */
const REPORT_TIMEOUT_MS = 12_000
const SETTLE_TIMEOUT_MS = 90_000
const PADDING = 'x'.repeat(2_000)

interface TopicView {
  partitions: { leader: number | null; replicas: number[]; isr: number[] }[]
}

const scratch = createScratchFolder('network-cuts')
const cluster = new NamespacedCluster(scratch.folder, 4)

function waitUntil(isTrue: () => Promise<boolean>): Promise<void> {
  return pollUntilTrue(Date.now() + SETTLE_TIMEOUT_MS, isTrue, 200)
}

async function partitionOf(id: number, path: string): Promise<TopicView['partitions'][number] | undefined> {
  return (await cluster.ask<TopicView>(id, 'GET', path))?.partitions[0]
}

/** Creates a topic whose only partition is led by `leader` and has no replica on the controller. */
async function createTopic(path: string, controller: number, [leader, ...followers]: readonly number[]): Promise<void> {
  const replicas = [leader, ...followers]
  await waitUntil(async () => (await cluster.ask(controller, 'PUT', path, { partitions: 1 })) !== null)
  await cluster.ask(controller, 'PUT', `${path}/partitions/0/replicas`, { replicas })
  await waitUntil(async () => (await partitionOf(controller, path))?.isr.join() === replicas.join())
  await cluster.ask(controller, 'POST', `${path}/partitions/0/leader`, { broker: leader })
  await waitUntil(async () => (await partitionOf(controller, path))?.leader === leader)
}

async function runCut(cut: Cut, path: string): Promise<void> {
  const { controller } = (await cluster.ask<{ controller: number }>(1, 'GET', '/v1/cluster'))!
  const [leader, ...followers] = cluster.ids.filter((id) => id !== controller)
  await createTopic(path, controller, [leader, ...followers])
  const acknowledged: number[] = []
  let gapMs = 0
  let acknowledgedAtMs = Date.now()
  const write = async (n: number): Promise<void> => {
    const answer = await cluster.ask(controller, 'POST', `${path}/records?timeout=1s`, { value: [n, PADDING] })
    if (answer === null) return
    acknowledged.push(n)
    gapMs = Math.max(gapMs, Date.now() - acknowledgedAtMs)
    acknowledgedAtMs = Date.now()
  }
  await write(0)

  const from = cut.includesController === true ? [...followers, controller] : followers
  if (cut.inbound) cluster.drop(from, leader, cut.bytesMax)
  if (cut.outbound) for (const id of from) cluster.drop([leader], id, cut.bytesMax)
  const writes: Promise<void>[] = []
  const leaders = [leader]
  const watch = async (): Promise<void> => {
    const now = (await partitionOf(controller, path))?.leader ?? null
    if (now !== null && !leaders.includes(now)) leaders.push(now)
  }
  for (const endMs = Date.now() + CUT_MS; Date.now() < endMs; await Bun.sleep(WRITE_INTERVAL_MS))
    writes.push(write(writes.length + 1), watch())
  gapMs = Math.max(gapMs, Date.now() - acknowledgedAtMs)
  await Promise.all(writes)
  const after = await partitionOf(controller, path)
  console.log(`${cut.name}: longest gap ${gapMs} ms, leaders ${leaders.join()}`)
  assert(gapMs <= WRITE_GAP_MS_MAX, `no write was acknowledged for ${gapMs} ms`)
  assert.deepEqual(leaders, [leader, after?.leader], 'the partition must move exactly once')
  const namesCause = async (): Promise<boolean> => {
    const health = await cluster.ask<{ findings: { code: string }[] }>(controller, 'GET', '/v1/health')
    return health?.findings.some(({ code }) => code === 'peer-down' || code === 'broker-down') ?? false
  }
  await pollUntilTrue(Date.now() + REPORT_TIMEOUT_MS, namesCause, 500)

  cluster.heal()
  await waitUntil(async () => (await partitionOf(controller, path))?.isr.length === 3)
  const query = 'from=earliest&limit=1000&maxBytes=4MiB'
  const read = await cluster.ask<{ records: { value: [number] }[] }>(leader, 'GET', `${path}/records?${query}`)
  const stored = new Set(read?.records.map(({ value: [n] }) => n))
  assert.deepEqual(
    acknowledged.filter((n) => !stored.has(n)),
    [],
    'acknowledged records are missing',
  )
}

try {
  await cluster.start()
  await waitUntil(async () => (await cluster.ask<{ voters: number[] }>(1, 'GET', '/v1/cluster'))?.voters.length === 3)
  for (const [i, cut] of CUTS.entries()) await runCut(cut, `/v1/topics/cut-${i}`)
} catch (error) {
  console.error(`The data and the logs of the brokers are kept in ${scratch.folder}`)
  throw error
} finally {
  await cluster.end()
}
scratch.remove()
