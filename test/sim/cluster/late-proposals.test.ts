// A leader is held up after it has decided on the in-sync set. When it asks the controller at last, a follower has left the set and lacks what
// was committed since: the controller must not take it back for that.

import { afterEach, expect, test } from 'bun:test'
import { plant } from '../../../src/core/base/index.ts'
import type { ProduceSession } from '../../../src/core/produce/index.ts'
import { add, produceRequest } from '../../support/broker-rig.ts'
import { Cluster } from './cluster.ts'
import { lateProposals } from './late-proposals.ts'
import { drawSwarm } from './swarm.ts'

const TIMEOUT_MS = 60_000

afterEach(() => plant(null))

/** Resolves to what the controller says to each. */
function askLate(): string[] {
  const drawn = drawSwarm(1)
  const shape = { ...drawn.shape, isLazy: false, lagMsMax: 1_000 }
  const cluster = new Cluster({ ...drawn, brokers: 3, shape, clockRates: [], faults: new Map() }, {})
  cluster.form()
  const { broker, parts } = cluster.brokers[0].life!
  const created = cluster.finish(broker!.submit({ kind: 'create-topic', name: 't', partitions: 3 }))
  expect(created.kind).toBe('created')
  // Until every broker has opened its replicas.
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
      Promise.resolve(at.openProduce(produceRequest('t', { partition }))),
    ) as ProduceSession
    add(session, ['committed'])
    expect(cluster.finish(session.finish()).refusal).toBe(null)
  }
  produce()
  expect(cluster.image!.topicNamed('t')!.partitions[partition].isr).not.toContain(other)
  const late = [...lateProposals(then, cluster.image!)]
  expect(late.length).toBeGreaterThan(0)
  return late.map((proposal) => {
    const { member } = cluster.brokerOf(proposal.nodeId)!.life!.broker!
    const { kind } = cluster.finish(member.forwarding.submit(proposal))
    cluster.pass(100)
    return kind
  })
}

test(
  'what a leader decided on an earlier state of the partition is refused',
  () => expect(new Set(askLate())).toEqual(new Set(['stale-partition'])),
  TIMEOUT_MS,
)

test(
  'a controller that takes it is found',
  () => {
    plant('accept-old-partition-epoch')
    expect(askLate).toThrow('P3')
  },
  TIMEOUT_MS,
)
