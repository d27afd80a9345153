// Makes a simulated broker lose the newest records of a topic, and recovers it as `recover-quorum` does.

import { expect } from 'bun:test'
import { recoverQuorum } from '../../src/core/cluster/membership/index.ts'
import { GroupCommit } from '../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../src/edge/host/index.ts'
import { SimRandom } from '../sim/random.ts'
import type { BrokerRig } from './broker-rig.ts'

export interface TopicFiles {
  readonly topicId: string
  readonly contents: ReadonlyMap<string, Uint8Array>
}

const SILENT = { info: () => {}, warn: () => {}, error: () => {} }
const NO_METER = { counter: () => ({ add: () => {} }), gauge: () => {}, histogram: () => ({ observe: () => {} }) }

/** Copies the files of a topic while the broker restarts. */
export function saveTopicFiles(rig: BrokerRig, topic: string): TopicFiles {
  const topicId = rig.broker.image.topicNamed(topic)!.id
  rig.run(rig.stopping())
  const paths = rig.disk.paths().filter((path) => path.includes(topicId))
  const contents = new Map(paths.map((path) => [path, rig.disk.contentOf(path).slice()]))
  rig.crash()
  return { topicId, contents }
}

/** Kills the broker, rolls the topic back to its saved files, accepts the loss, and starts the broker. */
export function recoverWithLoss<Rig extends BrokerRig>(rig: Rig, { topicId, contents }: TopicFiles): Rig {
  const disk = (rig.disk = rig.disk.kill())
  for (const path of disk.paths()) if (path.includes(topicId) && !contents.has(path)) disk.remove(path)
  for (const [path, bytes] of contents) disk.replace(path, bytes)
  const commits = new GroupCommit(disk, disk.clock, NO_METER, (why) => expect.unreachable(why))
  const context = { disk, codec: bunCodec, clock: disk.clock, events: SILENT, commits }
  rig.run(recoverQuorum({ context, random: new SimRandom(1, 'recovery'), isDryRun: false, peerFiles: [] }))
  return rig.crash()
}
