// Restores a broker whose topic lost records with the operator's consent, before its consumers have noticed the loss.

import { expect, test } from 'bun:test'
import { BackupRun, openBackup, RestoreRun } from '../../../../src/core/services/backup/index.ts'
import { firstReusedOffset, lossEpochOf } from '../../../../src/core/foundation/base/index.ts'
import type { MemberPoll } from '../../../../src/core/services/groups/index.ts'
import { connectTool, createToolContext, MemoryBackupFiles } from '../../../sim/cluster/backup/tool.ts'
import { SimRandom } from '../../../sim/random.ts'
import { recoverWithLoss, saveTopicFiles } from '../../../support/accepted-loss.ts'
import { BrokerRig, decodeBatchRecords } from '../../../support/broker-rig.ts'
import { ARCHIVE_COPY_CONFIG, ArchiveRig } from '../archive/archive-rig.ts'

const RESUMED_OFFSET = 1

/** Returns a broker whose group `g` has read two lost records. New records have reused their offsets. */
function createRecoveredBroker(): ArchiveRig {
  const rig = new ArchiveRig().start().create('t', 1, ARCHIVE_COPY_CONFIG)
  const topicId = rig.broker.image.topicNamed('t')!.id
  rig.produce('t', ['kept'])
  const earlier = saveTopicFiles(rig, 't')
  rig.produce('t', ['lost', 'lost'])
  const { leaderEpoch } = rig.broker.route(topicId)!.replica(0)!
  const offsets = [{ topicId, partition: 0, nextOffset: 3, leaderEpoch }]
  const { kind } = rig.run(rig.broker.groups.commit({ group: 'g', member: null, generation: null, offsets }))
  expect(kind).toBe('committed')
  rig.pass(60_000)
  rig.run(rig.stopping())
  recoverWithLoss(rig, earlier).fillSegments('t', 3)
  expect(firstReusedOffset(rig.broker.image.losses(topicId, 0), leaderEpoch)).toBe(RESUMED_OFFSET)
  return rig
}

function restoreBackup(source: BrokerRig, target: BrokerRig): BrokerRig {
  const files = new MemoryBackupFiles()
  const random = new SimRandom(1, 'tool')
  const connect = (rig: BrokerRig) => connectTool((_, run) => run(rig.broker), rig.clock)
  source.run(new BackupRun(createToolContext(files, source.clock, random), connect(source)).run())
  const context = createToolContext(files, target.clock, random)
  const run = new RestoreRun(context, connect(target), target.run(openBackup(context)), false)
  target.run(run.prepare())
  target.run(run.restore())
  return target
}

function firstOffsetOfGroup(rig: BrokerRig): number {
  const member = { group: 'g', member: 'only', generation: null }
  rig.run(rig.broker.groups.join({ ...member, topics: ['t'], sessionMs: 60_000 }))
  rig.pass(5_000)
  const { session } = rig.run(rig.broker.groups.poll({ ...member, commit: [], waitMs: 0 })) as MemberPoll
  const slice = rig.run(Promise.resolve(session.next(1 << 20)))!
  return decodeBatchRecords(slice.bytes, slice.position.offset)[0].offset
}

function lossEpochs({ broker }: BrokerRig, topic: string): number[] {
  return broker.image.topicNamed(topic)!.partitions.map(({ losses }) => lossEpochOf(losses))
}

test('a restored backup keeps the loss history, and a group receives the records at reused offsets', () => {
  const source = createRecoveredBroker()
  const target = restoreBackup(source, new BrokerRig({ seed: 2 }).start()).restart()
  expect(firstOffsetOfGroup(target)).toBe(RESUMED_OFFSET)
  for (const topic of ['t', '__groups']) expect(lossEpochs(target, topic)).toEqual(lossEpochs(source, topic))
})

test('after a restore from the archive, a group receives the records at reused offsets', () => {
  const source = createRecoveredBroker()
  // This is too short for the periodic copy of the group offsets.
  source.pass(20_000)
  const target = new ArchiveRig(source.archive).start()
  const request = { takeOver: true, acceptDataLoss: false }
  while (target.run(target.broker.archives.restore(request))!.state === 'running');
  expect(firstOffsetOfGroup(target)).toBe(RESUMED_OFFSET)
})
