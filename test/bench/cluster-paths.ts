// Benchmarks for `scripts/bench --cluster`: the cost of three replicas compared with one, and the CPU usage of an idle
// broker.

import { pollUntilTrue } from '../support/broker-process.ts'
import { FailoverCluster } from '../support/cluster.ts'
import { findFreePort } from '../support/free-port.ts'
import { type BenchBrokers, type BenchResultRow, trimTopic } from './bench-world.ts'
import type { ClusterBenchContext, PartitionReplicaStatus } from './cluster-world.ts'
import { compareVariants, toDeliveryMeasurement, type BenchMeasurement, type BenchVariant } from './comparison.ts'
import { measureSyncedWriteRate } from './disk-floor.ts'
import { LoadGenerator, encodeHttpRequest } from './load.ts'
import { BATCH_CONTENT_TYPE, buildBatchOfSize, RAW_RECORD_BYTES, encodeRawProduceRequest } from './payloads.ts'
import { cpuSeconds, processCpuSeconds, pinToCore, SERVER_CORE, startBaselineServer } from './servers.ts'

const MB = 1_000_000
/** Bytes that the new replica must fetch, per second of the configured slice duration. */
const CATCH_UP_BYTES = 500 * MB
const IDLE_PARTITIONS = 300
const IDLE_SECONDS = 20
/**
 * Delay before measuring idle CPU usage, so that the runtime can finish compiling code that has just run for the first
 * time.
 */
const IDLE_WARM_UP_MS = 30_000
/** Maximum wait for all replicas of a new topic to join the ISR. */
const SETTLE_MS_MAX = 30_000

export const CLUSTER_BENCHMARKS: Record<string, (world: ClusterBenchContext) => Promise<BenchResultRow[]>> = {
  latency,
  bare: benchBaselineReplication,
  'replica-cpu': benchReplicationCpu,
  sealed: benchEncryptedChannels,
  'pass-on': benchForwarding,
  'catch-up': benchReplicaCatchUp,
  idle,
}

/** Sends the same requests to the standalone broker and to the leader of the three-broker cluster. */
async function compareStandaloneWithCluster(
  world: ClusterBenchContext,
  asked: Pick<BenchVariant, 'connections' | 'requests'>,
  topic: string,
): Promise<readonly BenchMeasurement[]> {
  const side = (name: string, broker: BenchBrokers['broker']): BenchVariant => ({
    name,
    server: broker,
    ...asked,
    tidy: () => trimTopic({ broker, beside: null }, topic),
  })
  const replicated = { ...side('three', world.leader), followers: world.followers }
  return compareVariants({ broker: world.alone, beside: null, pace: world.pace }, [
    side('alone', world.alone),
    replicated,
  ])
}

async function latency(world: ClusterBenchContext): Promise<BenchResultRow[]> {
  const topic = await world.makeTopic()
  const requests = [encodeRawProduceRequest(`/v1/topics/${topic}/records`)]
  const common = { recordsPerRequest: 1, payloadBytes: RAW_RECORD_BYTES }
  const rows: BenchResultRow[] = []
  // Start with many connections, because a single one sends too few requests to trigger JIT compilation of the request
  // path.
  for (const connections of [32, 1]) {
    const [alone, three] = await compareStandaloneWithCluster(world, { connections, requests }, topic)
    const path = `single 100 B posts, acks=all, n=${connections}`
    rows.push({ path: `${path}: standalone`, measured: alone, ...common })
    rows.push({
      path: `${path}: three replicas`,
      measured: three,
      ...common,
      against: 'standalone',
      ratio: three.requestsPerSecond / alone.requestsPerSecond,
      note: `p50 ÷ standalone p50 ${(three.p50 / alone.p50).toFixed(2)}`,
    })
  }
  return rows
}

/**
 * Measures the cost of three copies compared with one on a single disk and two cores, using baseline servers instead of
 * brokers.
 */
async function benchBaselineReplication(world: ClusterBenchContext): Promise<BenchResultRow[]> {
  const floors = await Promise.all(['', '-2', '-3'].map((follower) => startBaselineServer(world.folder, follower)))
  try {
    const [server, ...followers] = floors
    const ports = JSON.stringify(followers.map(({ port }) => port))
    await fetch(`http://127.0.0.1:${server.port}/followers`, { method: 'PUT', body: ports })
    const rows: BenchResultRow[] = []
    for (const [payloadBytes, connections] of [
      [100_000, 16],
      [RAW_RECORD_BYTES, 1],
    ]) {
      const to = (path: string): Pick<BenchVariant, 'server' | 'connections' | 'requests'> => {
        return {
          server,
          connections,
          requests: [encodeHttpRequest('POST', path, new Uint8Array(payloadBytes), BATCH_CONTENT_TYPE)],
        }
      }
      const [alone, three] = await compareVariants({ broker: server, beside: null, pace: world.pace }, [
        { name: 'alone', ...to('/take-synced') },
        { name: 'three', followers, ...to('/take-replicated') },
      ])
      const path = `posts of ${payloadBytes} B, n=${connections}`
      const common = { recordsPerRequest: 1, payloadBytes }
      rows.push({ path: `${path}: one baseline server, synced`, measured: alone, ...common })
      rows.push({
        path: `${path}: three baseline servers, synced`,
        measured: three,
        ...common,
        against: 'standalone',
        ratio: three.requestsPerSecond / alone.requestsPerSecond,
        note: `relative to one server: p50 ${(three.p50 / alone.p50).toFixed(2)}, cpu ${(three.cpuMicros / alone.cpuMicros).toFixed(2)}`,
      })
    }
    return rows
  } finally {
    for (const floor of floors) await floor.stop()
  }
}

async function benchReplicationCpu(world: ClusterBenchContext): Promise<BenchResultRow[]> {
  const topic = await world.makeTopic()
  const batch = buildBatchOfSize(100_000)
  const requests = [encodeHttpRequest('POST', `/v1/topics/${topic}/partitions/0/batches`, batch, BATCH_CONTENT_TYPE)]
  const [alone, three] = await compareStandaloneWithCluster(world, { connections: 16, requests }, topic)
  const common = { recordsPerRequest: batch[36] | (batch[37] << 8), payloadBytes: batch.length }
  return [
    { path: '100 KB batches, acks=all, n=16: standalone', measured: alone, ...common },
    {
      path: '100 KB batches, acks=all, n=16: three replicas',
      measured: three,
      ...common,
      against: 'standalone',
      ratio: three.requestsPerSecond / alone.requestsPerSecond,
      note: `CPU time is the total of all three brokers, and ${(three.cpuMicros / alone.cpuMicros).toFixed(2)} × that of a standalone broker`,
    },
  ]
}

/**
 * Measures the cost of encryption between brokers, which they enable if their advertised addresses are not loopback
 * addresses.
 */
async function benchEncryptedChannels(world: ClusterBenchContext): Promise<BenchResultRow[]> {
  const cluster = new FailoverCluster()
  try {
    for (const id of [1, 2, 3]) {
      const port = findFreePort()
      await cluster.startBroker(id, ['--port', String(port), '--advertise', `http://0.0.0.0:${port}`])
    }
    await cluster.settled(3)
    const [leader, ...followers] = [1, 2, 3].map((id) => cluster.broker(id))
    pinToCore(leader, SERVER_CORE)
    const topic = await world.makeTopic()
    await leader.call('PUT', `/v1/topics/${topic}`, { partitions: 1, replicationFactor: 3 })
    await leader.call('POST', `/v1/topics/${topic}/partitions/0/leader`, { broker: 1 })
    const batch = buildBatchOfSize(100_000)
    const requests = [encodeHttpRequest('POST', `/v1/topics/${topic}/partitions/0/batches`, batch, BATCH_CONTENT_TYPE)]
    const side = (
      name: string,
      server: BenchBrokers['broker'],
      others: readonly BenchBrokers['broker'][],
    ): BenchVariant => ({
      name,
      server,
      followers: others,
      connections: 16,
      requests,
      tidy: () => trimTopic({ broker: server, beside: null }, topic),
    })
    const variants = [side('plain', world.leader, world.followers), side('sealed', leader, followers)]
    const [plain, sealed] = await compareVariants({ broker: world.leader, beside: null, pace: world.pace }, variants)
    const common = { recordsPerRequest: batch[36] | (batch[37] << 8), payloadBytes: batch.length }
    return [
      { path: '100 KB batches, acks=all, n=16: unencrypted channels', measured: plain, ...common },
      {
        path: '100 KB batches, acks=all, n=16: encrypted channels',
        measured: sealed,
        ...common,
        against: 'unencrypted',
        ratio: sealed.requestsPerSecond / plain.requestsPerSecond,
      },
    ]
  } finally {
    await cluster.end()
  }
}

async function benchForwarding(world: ClusterBenchContext): Promise<BenchResultRow[]> {
  const topic = await world.makeTopic()
  const common = { recordsPerRequest: 1, payloadBytes: RAW_RECORD_BYTES }
  const through = (server: BenchBrokers['broker']): BenchVariant => ({
    name: 'three',
    server,
    connections: 32,
    requests: [encodeRawProduceRequest(`/v1/topics/${topic}/records`)],
    followers: world.brokers.filter((one) => one !== server),
    tidy: () => trimTopic({ broker: world.leader, beside: null }, topic),
  })
  const variants = [through(world.leader), through(world.followers[0])]
  const [direct, passed] = await compareVariants({ broker: world.leader, beside: null, pace: world.pace }, variants)
  return [
    { path: 'single 100 B posts, n=32: sent to the leader', measured: direct, ...common },
    {
      path: 'single 100 B posts, n=32: forwarded by a follower',
      measured: passed,
      ...common,
      against: 'direct',
      ratio: passed.requestsPerSecond / direct.requestsPerSecond,
    },
  ]
}

/** Measures how fast a new replica catches up on a partition that two other brokers store. */
async function benchReplicaCatchUp(world: ClusterBenchContext): Promise<BenchResultRow[]> {
  const topic = await world.makeTopic()
  await world.reassign(topic, [1, 2])
  const batch = buildBatchOfSize(MB)
  const requests = [encodeHttpRequest('POST', `/v1/topics/${topic}/partitions/0/batches`, batch, BATCH_CONTENT_TYPE)]
  const filling = await LoadGenerator.open({ port: world.leader.port, connections: 4, requests })
  let batches = 0
  while (batches * batch.length < CATCH_UP_BYTES * world.pace.seconds) batches += (await filling.measure(0.2)).requests
  filling.close()
  const disk = measureSyncedWriteRate(world.folder, batch, 16, 1)
  const cpuBefore = clusterCpuSeconds(world)
  const startedAt = performance.now()
  await world.reassign(topic, [1, 2, 3])
  const seconds = (performance.now() - startedAt) / 1_000
  const measured = toDeliveryMeasurement(batches, seconds, clusterCpuSeconds(world) - cpuBefore)
  await trimTopic({ broker: world.leader, beside: null }, topic)
  return [
    {
      path: `new replica catching up on ${((batches * batch.length) / MB).toFixed(0)} MB`,
      measured,
      recordsPerRequest: batch[36] | (batch[37] << 8),
      payloadBytes: batch.length,
      against: 'raw disk',
      ratio: (batches * batch.length) / seconds / disk,
      note: `raw disk at 16 MB per sync: ${(disk / MB).toFixed(0)} MB/s`,
    },
  ]
}

function clusterCpuSeconds({ brokers }: ClusterBenchContext): number {
  return brokers.reduce((sum, { pid }) => sum + cpuSeconds(pid), 0)
}

async function idle(world: ClusterBenchContext): Promise<BenchResultRow[]> {
  await world.leader.call('PUT', '/v1/topics/idle', { partitions: IDLE_PARTITIONS, replicationFactor: 3 })
  await pollUntilTrue(Date.now() + SETTLE_MS_MAX, async () => {
    const { partitions } = await world.leader.call<{ partitions: PartitionReplicaStatus[] }>('GET', '/v1/topics/idle')
    return partitions.every(({ isr }) => isr.length === 3)
  })
  await Bun.sleep(IDLE_WARM_UP_MS)
  const sides = [
    { name: 'standalone', broker: world.alone },
    ...world.brokers.map((broker, i) => ({
      name: `broker ${i + 1} of three, ${IDLE_PARTITIONS} partitions × 3 replicas`,
      broker,
    })),
  ]
  const before = sides.map(({ broker }) => processCpuSeconds(broker.pid))
  await Bun.sleep(IDLE_SECONDS * 1_000)
  return sides.map(({ name, broker }, i) => {
    const measured = toDeliveryMeasurement(0, IDLE_SECONDS, processCpuSeconds(broker.pid) - before[i])
    return { path: `idle: ${name}`, measured, recordsPerRequest: 0, payloadBytes: 0 }
  })
}
