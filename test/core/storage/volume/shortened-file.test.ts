// Tests a file that another process truncates while its bytes are being copied into the journal.

import { expect, test } from 'bun:test'
import { JournaledDisk } from '../../../../src/core/storage/volume/journal/journaled-disk.ts'
import type { Disk } from '../../../../src/core/foundation/ports/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { loseAllUnsynced, SimDisk } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { EventRecorder } from '../log/log-rig.ts'

const SETTINGS = { filesMin: 2, bytesPerFileMax: 1 << 20, halfBytes: 512 * 4096 }
const salts = new SimRandom(1, 'salt')

function openJournaledDisk(disk: Disk): Promise<JournaledDisk> {
  const dependencies = { codec: bunCodec, random: salts, events: new EventRecorder() }
  return JournaledDisk.open(disk, dependencies, (path) => path.endsWith('.log'), SETTINGS)
}

function contentOf(disk: Disk, path: string): Uint8Array {
  const file = disk.open(path, 'read')
  const bytes = new Uint8Array(file.size())
  file.read(bytes, 0)
  file.close()
  return bytes
}

test('if another process truncates a file that has journal entries, the other files are not affected', () => {
  const sim = new SimDisk(new SimClock())
  const disk = sim.clock.run(openJournaledDisk(sim))
  disk.createFolder('a')
  const files = ['a/hurt.log', 'a/whole.log'].map((path) => disk.open(path, 'create'))
  const writeAll = (fill: number, position: number, bytes: number): void => {
    for (const file of files) file.write(new Uint8Array(bytes).fill(fill), position)
  }
  writeAll(1, 0, 100)
  for (const folder of ['', 'a']) sim.clock.run(disk.syncFolder(folder))
  sim.clock.run(disk.sync(files))
  writeAll(2, 100, 600_000)
  // The journal grows after it checks the file sizes and before it reads the bytes. Truncate the file in that window.
  let isShortened = false
  sim.onCall = ({ kind, path }) => {
    if (isShortened || kind !== 'write' || path !== 'journal') return
    isShortened = true
    sim.replace('a/hurt.log', new Uint8Array(10))
  }
  sim.clock.run(disk.sync(files))
  expect(isShortened).toBe(true)
  sim.onCall = null
  writeAll(3, 600_100, 100)
  sim.clock.run(disk.sync(files))
  const after = sim.powerLoss(loseAllUnsynced)
  const again = after.clock.run(openJournaledDisk(after))
  expect(contentOf(again, 'a/whole.log')).toEqual(
    new Uint8Array(600_200).fill(1, 0, 100).fill(2, 100, 600_100).fill(3, 600_100),
  )
  const hurt = contentOf(again, 'a/hurt.log')
  expect(hurt.subarray(600_100)).toEqual(new Uint8Array(100).fill(3))
  expect(hurt.subarray(100, 600_100)).toEqual(new Uint8Array(600_000))
})
