// Checks the rule that health names the cause of a lasting outage, whatever the cause is. Failure messages use the
// label N3: if writes or deliveries stay blocked for a minute, the health report is not ok and names the cause.

import type { Broker } from '../../../src/core/broker/index.ts'
import { type HealthFinding, HealthMonitor, type HostMeasurements } from '../../../src/core/health/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'
import type { ClusterSimulation } from './cluster.ts'
import { ClusterInvariantError } from './replication-checker.ts'

/** The host of a simulated broker has no problems of its own. */
export const HEALTHY_HOST: HostMeasurements = {
  ...{ startedAt: 0, residentBytes: 0, isJitOn: true, syncMs: NaN, openDescriptors: 0, descriptorsMax: Infinity },
  ...{ connections: 0, connectionsMax: Infinity, budgets: [], peersDown: [], certificateEndsAt: null },
}
const BLOCKED_MS = 60_000
const PROBE_INTERVAL_MS = 5_000

export interface Outage {
  readonly topics: readonly string[]
  /** A queue that each of the topics has. The probes lease its records and never settle them. */
  readonly queue?: string
  /** The brokers that are at fault. If there is none, nothing may stay blocked. */
  readonly culprits: readonly number[]
}

/**
 * Probes every active partition and queue through every broker for a minute. If an operation never succeeds, a finding
 * must name a culprit, and no finding may blame another broker. Returns the blocked operations and the findings.
 */
export function checkBlockedHealth(
  cluster: ClusterSimulation,
  { topics, queue, culprits }: Outage,
): { blocked: string[]; findings: HealthFinding[] } {
  const probes = new Map<string, (broker: Broker) => Promise<boolean>>()
  for (const topic of topics) {
    for (const { partition, state } of cluster.image!.topicNamed(topic)!.partitions)
      if (state === 'active') probes.set(`writes to ${topic}/${partition}`, (broker) => write(broker, topic, partition))
    if (queue !== undefined) probes.set(`deliveries from ${topic}`, (broker) => receive(broker, topic, queue))
  }
  const lives = cluster.ready().map(({ life }) => life!)
  const monitors = lives.map((life) => new HealthMonitor(life.broker!, () => HEALTHY_HOST))
  const reports = lives.map((): HealthFinding[] => [])
  for (let ms = 0; ms < BLOCKED_MS && probes.size > 0; ms += PROBE_INTERVAL_MS) {
    for (const [i, life] of lives.entries()) {
      if (life.hasEnded) continue
      const fail = (error: unknown): unknown => life.hasEnded || cluster.fail(String(error))
      life.clock.turn(() => {
        for (const [name, probe] of probes) probe(life.broker!).then((isDone) => isDone && probes.delete(name), fail)
        monitors[i].evaluate().then(({ own, cluster: shared }) => (reports[i] = [...own, ...shared]), fail)
      })
    }
    cluster.pass(PROBE_INTERVAL_MS)
  }
  const blocked = [...probes.keys()]
  const findings = reports.flat()
  const blamed = findings.flatMap(({ subject, waitingForBrokers = [] }) => subject.broker ?? waitingForBrokers)
  const namesCause = blamed.length > 0 && blamed.every((nodeId) => culprits.includes(nodeId))
  const lacksQuorum = culprits.length > 0 && findings.some(({ code }) => code === 'no-controller')
  if (blocked.length > 0 && !namesCause && !lacksQuorum) {
    const reported = [...new Set(findings.map(({ what }) => what))].join('; ')
    throw new ClusterInvariantError(
      `N3: ${blocked.join(', ')} are blocked by [${culprits}], but health says [${reported}]`,
    )
  }
  cluster.say(`blocked for a minute: [${blocked.join(', ')}]`)
  return { blocked, findings }
}

async function write(broker: Broker, topic: string, partition: number): Promise<boolean> {
  const session = await broker.openProduce(buildProduceRequest(topic, { partition, timeoutMs: 2_000 }))
  if (!(session instanceof ProduceSession)) return false
  addRecordsToSession(session, [{ key: 'probe', value: 'probe' }])
  return (await session.finish()).refusal === null
}

/** Resolves to true if the queue leased a record. The writes of the probes ensure that it has one. */
async function receive(broker: Broker, topic: string, queue: string): Promise<boolean> {
  const ask = { recordsMax: 1, bytesMax: 10_000, isDone: false, deadlineMs: broker.monotonicMs(), onPark: () => {} }
  const delivery = await broker.queues.receive({ topic, queue }, ask)
  // A queue that does not exist is not blocked.
  return delivery.kind === 'unknown-queue' || (delivery.kind === 'delivery' && delivery.parts.length > 0)
}
