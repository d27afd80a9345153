// Tests a partition that was reassigned while one of its brokers was offline. That broker deletes its copy when it
// returns, but only if another broker leads the partition.

import { expect, test } from 'bun:test'
import { ReplicaManager } from '../../../../src/core/data/replicas/replicas.ts'
import { BrokerThroughputMetrics } from '../../../../src/core/data/replicas/traffic.ts'
import type { ClusterImage } from '../../../../src/core/cluster/metadata/index.ts'
import { DiskSpaceMonitor, GroupCommit } from '../../../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { SimDisk } from '../../../sim/disk.ts'
import { ClusterMachineRig } from '../../cluster/metadata/cluster-bench.ts'

const OFFLINE_BROKER_ID = 3
const events = { info: () => {}, warn: () => {}, error: () => {} }
const meter = { counter: () => ({ add: () => {} }), gauge: () => {}, histogram: () => ({ observe: () => {} }) }

/** Starts the broker's replicas on `disk`, runs all pending work, kills the process and returns the resulting disk. */
function runBrokerOnce(disk: SimDisk, image: ClusterImage): SimDisk {
  const { clock } = disk
  const fail = (why: string): void => {
    throw new Error(why)
  }
  const space = new DiskSpaceMonitor(disk, events)
  const replicas = new ReplicaManager({
    nodeId: OFFLINE_BROKER_ID,
    traffic: new BrokerThroughputMetrics(),
    space,
    topicDefaults: {},
    world: { disk, codec: bunCodec, clock, events, commits: new GroupCommit(disk, clock, meter, fail), space },
    hasLease: () => true,
    isUnclean: false,
    folderState: 'current',
    leadsNow: () => Promise.resolve(true),
    onAdvance: () => {},
    onRouted: () => {},
    onDamaged: () => {},
    onRemoved: () => {},
    replication: {
      onRoleChanged: () => {},
      onAppended: () => {},
      onCommitted: () => {},
      onSynced: () => {},
      onTruncated: () => {},
      onDiskFull: () => {},
    },
  })
  clock.run(replicas.load(image))
  clock.runAll()
  return disk.kill()
}

test.each([
  ['another broker leads', 1, []],
  ['no broker leads', null, ['0']],
] as const)(
  'if a partition was moved off a broker while it was offline, the broker deletes its replica only if the partition has a leader (%s)',
  (_, leader, left) => {
    const bench = new ClusterMachineRig({}, [null, null, null, null])
    bench.submit({ kind: 'create-topic', name: 't', partitions: 1 })
    const { id } = bench.image.topicNamed('t')!
    const hold = (replicas: number[], led: number | null): void => {
      const epoch = bench.image.nextEpoch
      const isr = led === null ? [] : replicas
      const roles = { leader: led, lastKnownLeader: null, leaderEpoch: epoch, partitionEpoch: epoch }
      bench.put({
        kind: 'replicas-changed',
        id,
        partition: 0,
        replicas,
        adding: [],
        removing: [],
        isr,
        elr: [],
        ...roles,
      })
    }
    const folders = (): string[] => disk.list(`topics/${id}`)

    hold([1, 2, OFFLINE_BROKER_ID], 1)
    let disk = runBrokerOnce(new SimDisk(new SimClock()), bench.image)
    expect(folders()).toEqual(['0'])
    hold([1, 2, 4], leader)
    disk = runBrokerOnce(disk, bench.image)
    expect(folders()).toEqual([...left])
  },
)
