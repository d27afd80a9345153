import { expect, test } from 'bun:test'
import { DiskRollbackEvidenceStore } from '../../../../src/core/cluster/raft-store/disk-rollback-evidence-store.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { keepAllUnsynced, loseAllUnsynced, randomPowerLossPolicy, SimDisk } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { testReplicaIdOf } from '../raft/raft-rig.ts'

const FOLDER = 'metadata'

function open(disk: SimDisk): DiskRollbackEvidenceStore {
  return new DiskRollbackEvidenceStore(FOLDER, { disk, codec: bunCodec }, false)
}

/** Returns a durable file-by-file copy of a folder that a broker has used. */
function copiedDisk(): SimDisk {
  const disk = new SimDisk(new SimClock())
  disk.fileGeneration = 0
  disk.createFolder(FOLDER)
  expect(open(disk).isRolledBack).toBe(false)
  const copy = disk.powerLoss(keepAllUnsynced)
  copy.fileGeneration = 1
  return copy
}

test('a Raft folder restored from a copy stays flagged as rolled back if power is lost just after its first start', () => {
  for (let seed = 1; seed <= 50; seed++) {
    const disk = copiedDisk()
    expect(open(disk).isRolledBack).toBe(true)
    const restarted = open(disk.powerLoss(randomPowerLossPolicy(new SimRandom(seed, 'power loss'))))
    expect({ seed, isRolledBack: restarted.isRolledBack }).toEqual({ seed, isRolledBack: true })
  }
})

test('a Raft folder is flagged as rolled back if it was copied from a disk that had lost power', () => {
  const disk = new SimDisk(new SimClock())
  disk.fileGeneration = 0
  disk.createFolder(FOLDER)
  disk.clock.run(disk.syncFolder(''))
  disk.clock.run(open(disk).syncOrigin())
  const copy = disk.powerLoss(loseAllUnsynced)
  copy.fileGeneration = 1
  expect(open(copy).isRolledBack).toBe(true)
})

test('once the rollback flag of a restored Raft folder is cleared, the next start does not set it again', () => {
  const disk = copiedDisk()
  open(disk).setRolledBack(false)
  expect(open(disk.kill()).isRolledBack).toBe(false)
})

test('the permission to list voters in pre-votes survives a restart, beside the reports of other voters', () => {
  const disk = copiedDisk()
  const [voter, stored] = [testReplicaIdOf(2), { index: 3, term: 1 }]
  open(disk).witness(voter, stored)
  expect(open(disk).sharesVoters).toBe(false)
  open(disk).shareVoters()
  const reopened = open(disk)
  expect([reopened.sharesVoters, reopened.witnessed(voter)]).toEqual([true, stored])
})
