// Tests recovery after a power loss when the device returns a read error for one block of the journal.

import { expect, test } from 'bun:test'
import { JournaledDisk } from '../../../../src/core/storage/volume/journal/journaled-disk.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { loseAllUnsynced, SimDisk } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { EventRecorder } from '../log/log-rig.ts'

const BLOCK_BYTES = 4096
/** Uses the smallest journal halves, so that the journal switches between them often. */
const SETTINGS = { filesMin: 1, bytesPerFileMax: 8 * 1024, halfBytes: 16 * BLOCK_BYTES }
const PATHS = ['0.log', '1.log']
const salts = new SimRandom(1, 'salt')

function openJournaledDisk(disk: SimDisk): JournaledDisk {
  const dependencies = { codec: bunCodec, random: salts, events: new EventRecorder() }
  return disk.clock.run(JournaledDisk.open(disk, dependencies, (path) => path.endsWith('.log'), SETTINGS))
}

function writeJournalRounds(rounds: number): SimDisk {
  const disk = new SimDisk(new SimClock())
  const journaled = openJournaledDisk(disk)
  const files = PATHS.map((path) => journaled.open(path, 'create'))
  disk.clock.run(journaled.sync(files))
  for (let round = 1; round <= rounds; round++) {
    // Some entries are longer than a block.
    for (const file of files) file.write(new Uint8Array(round % 3 === 0 ? 5000 : 10).fill(round), 0)
    disk.clock.run(journaled.sync(files))
  }
  return disk
}

test('journal replay skips an unreadable block, or fails startup if the block may contain required data', () => {
  const ends = { whole: 0, refused: 0 }
  for (let rounds = 1; rounds <= 20; rounds++) {
    const disk = writeJournalRounds(rounds)
    const contents = PATHS.map((path) => disk.contentOf(path))
    for (let at = 0; at < disk.contentOf('journal').length; at += BLOCK_BYTES) {
      const next = disk.powerLoss(loseAllUnsynced)
      next.refuse('journal', at, at + BLOCK_BYTES)
      try {
        openJournaledDisk(next)
      } catch (error) {
        expect(String(error)).toContain('the disk returned a read error for journal')
        ends.refused++
        continue
      }
      ends.whole++
      expect(PATHS.map((path) => next.contentOf(path))).toEqual(contents)
    }
  }
  expect(ends.refused).toBeGreaterThan(20)
  expect(ends.whole).toBeGreaterThan(ends.refused)
})
