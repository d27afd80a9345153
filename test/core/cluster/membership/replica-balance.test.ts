// Tests that the controller plans a balance of replicas without holding the event loop.

import { expect, test } from 'bun:test'
import { BrokerRig } from '../../../support/broker-rig.ts'

test('a balance yields to the event loop while it plans, and returns the moves of all its decisions', () => {
  const rig = new BrokerRig().start()
  const { clock } = rig.disk
  const { forwarding } = rig.broker.member
  rig.submit({ kind: 'create-topic', name: 't', partitions: 500, replicationFactor: 1 })
  const { featureLevel } = rig.broker.image
  const broker = { nodeId: 2, incarnationId: 'i', directoryId: 'd', rack: null, address: 'http://2', featureLevel }
  clock.run(forwarding.submit({ kind: 'register-broker', ...broker, isCaughtUp: true, epochAtLeast: 1 }))
  const turnsOf = (readMs: number): number => {
    const { turns } = clock
    clock.monotonic = () => (clock.world.now += readMs)
    const reply = clock.run(forwarding.submit({ kind: 'balance-replicas', isDryRun: true }))
    expect(reply).toMatchObject({ moves: { length: 250 }, left: 0 })
    return clock.turns - turns
  }
  // If time passes during the computation, the slices end.
  expect(turnsOf(0) + 10).toBeLessThan(turnsOf(2))
})
