import { expect, test } from 'bun:test'
import { type ClusterRecord } from '../../../../src/core/cluster/metadata/index.ts'
import { ClusterMachineRig } from './cluster-bench.ts'

/** Registers broker 2, which then requests each of the timeouts in a heartbeat. */
function requestTimeouts(timeoutsMs: readonly number[]): ClusterMachineRig {
  const rig = new ClusterMachineRig()
  const heartbeat = { nodeId: 2, brokerEpoch: rig.join(2), isCaughtUp: true, isStopping: false }
  for (const sessionTimeoutMs of timeoutsMs) rig.submit({ kind: 'broker-heartbeat', ...heartbeat, sessionTimeoutMs })
  return rig
}

/** Returns how long a new controller that loads `records` waits for broker 2. */
function sessionAfterFailover(rig: ClusterMachineRig, records: Iterable<ClusterRecord> = rig.log): unknown {
  const machine = rig.replayed([])
  return [...records].flatMap((record) => machine.apply(record)).findLast(({ timer }) => timer === 'broker/2')?.afterMs
}

test('a new controller applies the session timeout of a broker, from the log and from a snapshot', () => {
  const rig = requestTimeouts([30_000, 30_000])
  expect(rig.log.filter(({ kind }) => kind === 'broker-session-set')).toHaveLength(1)
  expect(sessionAfterFailover(rig)).toBe(30_000)
  expect(sessionAfterFailover(rig, rig.replayed().snapshot())).toBe(30_000)
})

test('shortens a session timeout only when the broker registers again', () => {
  const rig = requestTimeouts([30_000, 3_000])
  expect(sessionAfterFailover(rig)).toBe(30_000)
  rig.join(2)
  expect(sessionAfterFailover(rig)).toBe(3_000)
})
