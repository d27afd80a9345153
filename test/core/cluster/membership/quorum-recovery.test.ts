// Tests that a quorum recovery can be run again after an interruption at any point.

import { expect, test } from 'bun:test'
import { isClusterIdRecoveredFrom } from '../../../../src/core/foundation/base/index.ts'
import { NEWEST_FEATURE_LEVEL } from '../../../../src/core/cluster/metadata/index.ts'
import { type QuorumRecoveryReport, recoverQuorum } from '../../../../src/core/cluster/membership/index.ts'
import { GroupCommit } from '../../../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { keepAllUnsynced, loseAllUnsynced, randomPowerLossPolicy, type SimDisk } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { BrokerRig } from '../../../support/broker-rig.ts'

const events = { info: () => {}, warn: () => {}, error: () => {} }
const meter = { counter: () => ({ add: () => {} }), gauge: () => {}, histogram: () => ({ observe: () => {} }) }

function recover(disk: SimDisk, isDryRun: boolean): Promise<QuorumRecoveryReport> {
  const { clock } = disk
  const context = { disk, codec: bunCodec, clock, events, commits: new GroupCommit(disk, clock, meter, () => {}) }
  return recoverQuorum({ context, random: new SimRandom(1, 'recovery'), isDryRun, peerFiles: ['peers'] })
}

/** Creates a stopped broker whose metadata lists a second broker. */
function createSurvivingBroker(metadataSnapshotBytes: number): BrokerRig {
  const rig = new BrokerRig({ metadataSnapshotBytes }).start().create('t', 1)
  rig.produce('t', ['a', 'b'])
  rig.run(
    rig.broker.member.forwarding.submit({
      kind: 'register-broker',
      nodeId: 2,
      incarnationId: 'a'.repeat(20),
      directoryId: 'b'.repeat(20),
      rack: null,
      address: 'http://2',
      isCaughtUp: false,
      epochAtLeast: 1,
      featureLevel: NEWEST_FEATURE_LEVEL,
    }),
  )
  rig.run(rig.broker.close())
  rig.disk = rig.disk.kill()
  return rig
}

test.each([200, 1 << 20])(
  'quorum recovery can be rerun after a power loss at any disk call (snapshots every %d bytes)',
  (snapshotBytes) => {
    const measured = createSurvivingBroker(snapshotBytes)
    const { clusterId, removedBrokers } = measured.run(recover(measured.disk, false))
    expect(removedBrokers).toEqual([2])
    for (let call = 1; call <= measured.disk.calls; call++) {
      const rig = createSurvivingBroker(snapshotBytes)
      const { disk } = rig
      disk.onCall = (_, number) => {
        if (number !== call) return
        disk.die()
      }
      recover(disk, false).catch(() => {})
      disk.clock.pass(1_000)
      rig.disk = disk.powerLoss(
        [loseAllUnsynced, keepAllUnsynced, randomPowerLossPolicy(new SimRandom(call, 'outcome'))][call % 3],
      )

      // The other broker must not be removed while the data directory still belongs to the old cluster.
      const found = rig.run(recover(rig.disk, true))
      expect(found.removedBrokers.length === 1 || isClusterIdRecoveredFrom(found.clusterId, clusterId)).toBe(true)

      rig.run(recover(rig.disk, false))
      rig.disk = rig.disk.kill()
      rig.start()
      expect([...rig.broker.image.brokers()].map(({ nodeId }) => nodeId)).toEqual([1])
      expect(rig.values('t')).toEqual(['a', 'b'])
    }
  },
)
