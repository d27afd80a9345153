// Tests that the file that stores the Raft term and vote survives unreadable sectors and a broker shutdown.

import { expect, test } from 'bun:test'
import type { LogContext } from '../../../../src/core/storage/log/index.ts'
import type { Meter } from '../../../../src/core/foundation/ports/index.ts'
import { VoteFile } from '../../../../src/core/cluster/raft-store/vote-file.ts'
import { replicaIdOf } from '../../../../src/core/cluster/raft/index.ts'
import { GroupCommit } from '../../../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../../../src/edge/host/codec.ts'
import { SimClock } from '../../../sim/clock.ts'
import { loseAllUnsynced, SimDisk } from '../../../sim/disk.ts'

const meter: Meter = {
  counter: () => ({ add: () => {} }),
  gauge: () => {},
  histogram: () => ({ observe: () => {} }),
}

function createLogContext(disk: SimDisk): LogContext {
  const { clock } = disk
  const fail = (event: string): never => {
    throw new Error(event)
  }
  const events = { info: () => {}, warn: () => {}, error: fail }
  return { disk, codec: bunCodec, clock, events, commits: new GroupCommit(disk, clock, meter, fail) }
}

test.each([0, 4096])(
  'the Raft vote file stores the vote twice, and is recreated from the other copy if the copy at byte %d is unreadable',
  (at) => {
    const disk = new SimDisk(new SimClock())
    const replica = replicaIdOf(1, 'a'.repeat(20))
    disk.createFolder('metadata')
    disk.clock.run(disk.syncFolder(''))
    const file = new VoteFile('metadata', replica, createLogContext(disk))
    disk.clock.run(file.create({ term: 1, votedFor: null }))
    disk.clock.run(file.save({ term: 2, votedFor: replica }))
    disk.refuse('metadata/vote', at, at + 512)
    for (const next of [disk.kill(), disk.powerLoss(loseAllUnsynced)]) {
      const again = new VoteFile('metadata', replica, createLogContext(next))
      expect(next.clock.run(again.read()).kind).toBe('found')
      next.clock.run(again.save({ term: 3, votedFor: replica }))
      const last = next.powerLoss(loseAllUnsynced)
      const found = new VoteFile('metadata', replica, createLogContext(last))
      last.clock.run(found.read())
      expect(found.vote).toEqual({ term: 3, votedFor: replica })
    }
  },
)

test('VoteFile completes a save that is in progress when it is closed', () => {
  const disk = new SimDisk(new SimClock())
  const { clock } = disk
  const context = createLogContext(disk)
  const replica = replicaIdOf(1, 'a'.repeat(20))
  disk.createFolder('metadata')
  const file = new VoteFile('metadata', replica, context)
  clock.run(file.create({ term: 1, votedFor: null }))
  const saving = file.save({ term: 2, votedFor: replica })
  const closing = file.close()
  clock.run(Promise.all([saving, closing]))
  const again = new VoteFile('metadata', replica, context)
  expect(clock.run(again.read()).kind).toBe('found')
  expect(again.vote).toEqual({ term: 2, votedFor: replica })
})
