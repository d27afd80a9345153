// Tests that a partition recovers the outcome of a transaction if its log loses the marker after the outcome was
// acknowledged.

import { expect, test } from 'bun:test'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import { BrokerRig } from '../../../support/broker-rig.ts'

const BEGIN_REQUEST = { name: 'worker', timeoutMs: 900_000, waitMs: 1_000, partitions: [], request: null }

/**
 * Starts a broker with an open transaction whose records are on disk. Later writes are not synced, so a power loss
 * discards them.
 */
function startRigWithOpenTransaction(): { rig: BrokerRig; end: (isCommitted: boolean) => void } {
  const rig = new BrokerRig().start().create('t', 1, { flush: 'os' })
  const begun = rig.run(rig.broker.transactions.begin(BEGIN_REQUEST))
  if (begun.kind !== 'begun') throw new Error(begun.kind)
  const { coordinator, ...id } = begun.handle
  rig.produce('t', ['in the transaction'], { transaction: begun.handle })
  rig.restart()
  const end = (isCommitted: boolean): void => {
    const ask = { id, by: 'holder', isCommitted, result: null, waitMs: 5_000 } as const
    expect(rig.run(rig.broker.transactions.end(coordinator, ask))).toMatchObject({ kind: 'ended', isVisible: true })
  }
  return { rig, end }
}

test.each([
  ['committed', true, ['in the transaction', 'after']],
  ['aborted', false, ['after']],
])('recovers the lost marker of a transaction that was %s', (_, isCommitted, values) => {
  const { rig, end } = startRigWithOpenTransaction()
  end(isCommitted)
  rig.pass(100)
  rig.crash(loseAllUnsynced)
  rig.produce('t', ['after'])
  expect(rig.values('t')).toEqual([])
  // Later transactions with the same name have ended in the meantime.
  for (let i = 0; i < 3; i++) rig.run(rig.broker.transactions.begin(BEGIN_REQUEST))
  rig.pass(150_000)
  expect(rig.values('t')).toEqual(values)
  expect(rig.complaints).toContain('transaction-end-lost')
})

test('an open transaction blocks read-committed consumers until it ends and is not reported as a lost marker', () => {
  const { rig, end } = startRigWithOpenTransaction()
  rig.produce('t', ['after'])
  rig.pass(300_000)
  expect(rig.values('t')).toEqual([])
  end(true)
  expect(rig.values('t')).toEqual(['in the transaction', 'after'])
  expect(rig.complaints).toEqual([])
})
