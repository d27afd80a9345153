import { expect, test } from 'bun:test'
import { OLDEST_FEATURE_LEVEL } from '../../../../src/core/cluster/metadata/index.ts'
import type { ClusterDelta } from '../../../../src/core/cluster/metadata/index.ts'
import { MetadataService } from '../../../../src/core/cluster/membership/metadata.ts'
import { NO_PEER_NETWORK } from '../../../../src/core/foundation/ports/index.ts'
import { replicaIdOf } from '../../../../src/core/cluster/raft/index.ts'
import { GroupCommit } from '../../../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { SimDisk } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'

const events = { info: () => {}, warn: () => {}, error: () => {} }
const meter = { counter: () => ({ add: () => {} }), gauge: () => {}, histogram: () => ({ observe: () => {} }) }

test('metadata changes are batched if they arrive while an earlier change is being applied, and a waiting caller resumes after the last one', () => {
  const clock = new SimClock()
  const disk = new SimDisk(clock)
  const halt = (why: string, error: unknown): void => {
    throw new Error(`${why}: ${String(error)}`)
  }
  const opening = MetadataService.open({
    world: { disk, codec: bunCodec, clock, events, commits: new GroupCommit(disk, clock, meter, halt) },
    random: new SimRandom(1, 'metadata'),
    nodeId: 1,
    replica: replicaIdOf(1, 'folder'),
    joins: false,
    isUsed: false,
    peers: NO_PEER_NETWORK,
    snapshotBytes: 1 << 20,
    halt,
    defaults: { partitions: 1, replicationFactor: 1, config: {} },
  })
  const metadata = clock.run(opening)
  const site = { directoryId: 'folder', rack: null, address: '' }
  const start = { incarnationId: 'first', isCaughtUp: true, epochAtLeast: 1, featureLevel: OLDEST_FEATURE_LEVEL }
  clock.run(metadata.decide({ kind: 'raise-feature-level', level: OLDEST_FEATURE_LEVEL, able: [] }))
  clock.run(metadata.decide({ kind: 'register-broker', nodeId: 1, ...site, ...start }))
  const followed: ClusterDelta[] = []
  metadata.startFollowing(async (delta) => {
    followed.push(delta)
    await new Promise<void>((resolve) => clock.after(1_000, resolve))
  })
  const names = Array.from({ length: 100 }, (_, i) => `t${i}`)
  const create = (name: string) => metadata.decide({ kind: 'create-topic', name })
  clock.run(Promise.all(names.map(create)))
  clock.run(metadata.followed)
  expect(followed.flatMap(({ changed }) => changed.map(({ name }) => name)).sort()).toEqual(names.sort())
  expect(followed.length).toBeLessThan(4)
})
