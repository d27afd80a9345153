// A leader stalls after it has decided on an ISR change. By the time its request reaches the controller, a follower has
// left the ISR and lacks committed records. The controller must not add that follower back.

import { afterEach, expect, test } from 'bun:test'
import { injectBug } from '../../../src/core/foundation/base/index.ts'
import type { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'
import { ClusterSimulation } from './cluster.ts'
import { generateStaleIsrProposals } from './late-proposals.ts'
import { generateClusterSwarmConfig } from './swarm.ts'

const TIMEOUT_MS = 60_000

afterEach(() => injectBug(null))

/** Submits the stale ISR proposals and returns the kind of each controller response. */
function submitStaleProposals(): string[] {
  const drawn = generateClusterSwarmConfig(1)
  const shape = { ...drawn.shape, isLazy: false, lagMsMax: 1_000 }
  const cluster = new ClusterSimulation({ ...drawn, brokers: 3, shape, clockRates: [], faults: new Map() }, {})
  cluster.form()
  const { broker, parts } = cluster.brokers[0].life!
  const created = cluster.finish(broker!.submit({ kind: 'create-topic', name: 't', partitions: 3 }))
  expect(created.kind).toBe('created')
  // Wait until every broker has opened its replicas.
  cluster.pass(1_000)
  const then = cluster.image!
  const { controller } = parts!.metadata
  const { partition, leader } = then.topicNamed('t')!.partitions.find((one) => one.leader !== controller)!
  const other = [1, 2, 3].find((nodeId) => nodeId !== leader && nodeId !== controller)!
  cluster.links.cut(leader!, other)
  cluster.links.cut(other, leader!)
  const produce = (): void => {
    const at = cluster.brokerOf(leader!)!.life!.broker!
    const session = cluster.finish(
      Promise.resolve(at.openProduce(buildProduceRequest('t', { partition }))),
    ) as ProduceSession
    addRecordsToSession(session, ['committed'])
    expect(cluster.finish(session.finish()).refusal).toBe(null)
  }
  produce()
  expect(cluster.image!.topicNamed('t')!.partitions[partition].isr).not.toContain(other)
  const late = [...generateStaleIsrProposals(then, cluster.image!)]
  expect(late.length).toBeGreaterThan(0)
  return late.map((proposal) => {
    const { member } = cluster.brokerOf(proposal.nodeId)!.life!.broker!
    const { kind } = cluster.finish(member.forwarding.submit(proposal))
    cluster.pass(100)
    return kind
  })
}

test(
  'the controller rejects an ISR proposal with a stale partition epoch',
  () => expect(new Set(submitStaleProposals())).toEqual(new Set(['stale-partition'])),
  TIMEOUT_MS,
)

test(
  'if the controller accepts a stale ISR change, the simulation detects that an ISR member lacks committed records',
  () => {
    injectBug('accept-old-partition-epoch')
    expect(submitStaleProposals).toThrow('P3')
  },
  TIMEOUT_MS,
)
