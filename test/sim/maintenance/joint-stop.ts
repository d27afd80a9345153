// Simulates brokers that stop together under load. Requests may fail, but these invariants hold:
//
// - Every request gets a response before its broker exits. `ServedCluster.stop` checks that.
// - A stop waits only for work that can finish.
// - An acknowledged record is stored once, and one that was refused with `outcome: none` is not stored.
// - If all brokers stop at once, a push that ends within the drain is not sent again.

import type { PushSender } from '../../../src/core/foundation/ports/index.ts'
import type { SimClock } from '../clock.ts'
import { SimSocket } from './applications.ts'
import { ServedCluster } from './served-cluster.ts'

/** For each broker that gets the signal, the longest time since the previous signal. The others stay or crash. */
export const JOINT_STOPS = {
  'all at once': { gapsMs: [0, 0, 0] },
  'all within moments': { gapsMs: [0, 30, 30] },
  'one after the other': { gapsMs: [0, 1_500, 1_500] },
  'two of three': { gapsMs: [0, 300] },
  'two after a crash': { gapsMs: [300, 30], hasCrash: true },
  'the last one': { gapsMs: [1_000], hasCrash: true },
}

export interface JointStopOptions {
  readonly kind?: keyof typeof JOINT_STOPS
  readonly drainMs?: number
  readonly pushMs?: number
  readonly print?: ((line: string) => void) | undefined
}

const ACK_RETRY_MS = 100
const STOP_MS_MAX = 3_000
const JSON_HEADERS = { 'content-type': 'application/json' }
const TOPICS = {
  events: { partitions: 3 },
  single: { partitions: 3, replicationFactor: 1 },
  state: { partitions: 2, config: { keyIndex: 'on' } },
}

const record = (value: number) => ({ key: `k${value}`, value })
const WRITES: ((value: number) => [method: string, path: string, body: unknown, headers?: object])[] = [
  (value) => ['POST', 'topics/events/records', [record(value)]],
  (value) => ['POST', 'topics/single/records', [record(value)]],
  (value) => ['POST', 'topics/events/records', [record(value)], { 'idempotency-key': `r${value}` }],
  (value) => ['POST', 'topics/events/records?delay=1s', [record(value)]],
  (value) => ['POST', 'records', { records: [{ topic: 'events', ...record(value) }] }],
  (value) => ['PUT', `topics/state/keys/k${value}`, value],
]
const OTHER_REQUESTS = [
  ['GET', 'topics/events/records?wait=20s'],
  ['GET', 'topics/single/records?from=-1'],
  ['GET', 'topics/events/queues/q'],
  ['GET', 'topics/state/keys/absent?wait=1s'],
  ['POST', 'groups/g/members/m/poll?wait=20s'],
  ['POST', 'topics/state/queues/q/receive?wait=20s&ack=now'],
  ['PATCH', 'topics/events', { config: { retentionMs: 1e9 } }],
] as const

/** Returns the violated invariant, or null. */
export function runJointStop(seed: number, options: JointStopOptions = {}): string | null {
  const { pushMs = 50, print } = options
  let pushCount = 0
  const pushSender = (clock: SimClock): PushSender => ({
    check: () => Promise.resolve(null),
    async send() {
      pushCount++
      await new Promise<void>((resolve) => clock.after(pushMs, resolve))
      return { kind: 'response', status: 204, retryAfterMs: null }
    },
  })
  const cluster = new ServedCluster(seed, { pushSender, print })
  const { sim, random } = cluster
  const { kind = random.pick(Object.keys(JOINT_STOPS)), drainMs = random.pick([0, 10_000, 10_000]) } = options
  const { gapsMs, hasCrash = false } = JOINT_STOPS[kind]
  const nodeIds = [0, 1, 2].map((n) => 1 + ((seed + n) % 3))
  const outcomes: string[] = []
  // While a majority stays, a write may wait for the only replica of its partition to return.
  const stopMsMax = STOP_MS_MAX + (kind === 'two of three' ? drainMs : pushMs)
  let lastSignalMs = 0
  const stop = async (nodeId: number): Promise<void> => {
    lastSignalMs = sim.world.now
    await cluster.stop(nodeId, drainMs)
    const tookMs = Math.round(sim.world.now - lastSignalMs)
    sim.say(`${nodeId} stopped after ${tookMs} ms`)
    if (tookMs > stopMsMax) sim.fail(`broker ${nodeId} took ${tookMs} ms to stop`)
  }
  try {
    sim.finish(declare(cluster))
    for (const broker of sim.brokers) broker.extraSyncMs = random.pick([1, 5])
    const ends = nodeIds.map((nodeId) => startClients(cluster, nodeId, outcomes))
    sim.pass(500)
    sim.finish(cluster.call('POST', 'topics/pushed/records', [{ value: 0 }]))
    sim.until('the push starts', 5_000, () => pushCount > 0)
    if (hasCrash) for (const nodeId of nodeIds.slice(gapsMs.length)) cluster.crash(nodeId)
    const stops = gapsMs.map((gapMs: number, n: number) => {
      if (gapMs > 0) sim.pass(random.int(0, gapMs))
      return stop(nodeIds[n])
    })
    sim.finish(Promise.all(stops))
    for (const end of ends) end()
    sim.finish(Promise.all(sim.brokers.filter(({ life }) => life === null).map(({ nodeId }) => cluster.start(nodeId))))
    // Open transactions and the leases of pushes expire meanwhile.
    sim.pass(70_000)
    sim.finish(checkRecords(cluster, outcomes))
    if (kind === 'all at once' && pushMs < drainMs && pushCount > 1) sim.fail('a push was sent again')
  } catch (error) {
    sim.fail((error as Error).message)
  }
  const { failure } = sim.outcome()
  return failure && `${kind}, with a drain of ${drainMs} ms: ${failure}`
}

async function declare(cluster: ServedCluster): Promise<void> {
  for (const [name, settings] of Object.entries(TOPICS)) await cluster.call('PUT', `topics/${name}`, settings)
  for (const name of ['events', 'state']) await cluster.call('PUT', `topics/${name}/queues/q`, {})
  await cluster.call('PUT', 'topics/pushed', { partitions: 1 })
  await cluster.call('PUT', 'topics/pushed/queues/q', { push: { url: 'https://example.com/' } })
  await cluster.call('PUT', 'groups/g/members/m', { topics: ['events'] })
  // The first use of a feature creates its internal topic.
  for (const write of WRITES) await cluster.call(...write(-1))
}

/** Sends requests to one broker for as long as it listens. Returns a function that ends them earlier. */
function startClients(cluster: ServedCluster, nodeId: number, outcomes: string[]): () => void {
  const front = cluster.frontOf(nodeId)
  let isEnded = false
  const send = async (method: string, path: string, json?: unknown, more?: object): Promise<Response> => {
    const response = await front.fetch(path, {
      method,
      headers: { ...JSON_HEADERS, ...more },
      body: JSON.stringify(json),
    })
    if (!front.isListening) cluster.sim.say(`${nodeId} answers ${method} ${path} with ${response.status}`)
    return response
  }
  const repeat = async (step: () => Promise<unknown>): Promise<void> => {
    while (front.isListening && !isEnded) await step().then(() => cluster.sim.sleep(cluster.random.exponential(100)))
  }
  for (const [method, path, json] of OTHER_REQUESTS) void repeat(() => send(method, path, json))
  for (const write of WRITES)
    void repeat(async () => {
      const value = outcomes.push('unknown') - 1
      const response = await send(...write(value))
      outcomes[value] = response.ok ? 'stored' : (await response.json()).outcome
    })
  // A stop rightly waits for a worker that still holds a job, so an acknowledgement is retried if its error says so.
  const acks: object[] = []
  const socket = new SimSocket(front, ({ id, problem, records = [] }) => {
    const receipts = records.map(({ receipt }) => receipt)
    if (receipts.length > 0) socket.send(acks[acks.push({ op: 'ack', id: `${acks.length}`, sub: 'r', receipts }) - 1])
    const failed = problem?.retryable === true ? acks[Number(id)] : undefined
    if (failed !== undefined)
      void cluster.sim.sleep(ACK_RETRY_MS).then(() => isEnded || socket.isClosed || socket.send(failed))
  })
  socket.send({ op: 'receive', id: 'r', topic: 'events', queue: 'q', credit: 10 })
  return () => void (isEnded = true)
}

async function checkRecords(cluster: ServedCluster, outcomes: readonly string[]): Promise<void> {
  const counts = outcomes.map(() => 0)
  for (let position = 'from=earliest', isDone = false; !isDone;) {
    const page = await cluster.call('GET', `records?topics=${Object.keys(TOPICS)}&limit=1000&wait=1s&${position}`)
    for (const { value } of page.records) if (value >= 0) counts[value]++
    position = `cursor=${page.cursor}`
    isDone = page.records.length === 0
  }
  for (const [value, outcome] of outcomes.entries())
    if (!({ stored: [1], none: [0] }[outcome] ?? [0, 1]).includes(counts[value]))
      cluster.sim.fail(`record ${value} has the outcome ${outcome}, and is stored ${counts[value]} times`)
}
