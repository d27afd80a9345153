// Tests the simulated disk itself, because a fault in it would be blamed on the broker.

import { expect, test } from 'bun:test'
import { SimClock } from './clock.ts'
import { loseAllUnsynced, SimDisk } from './disk.ts'
import { SimRandom } from './random.ts'

const contentsOf = (disk: SimDisk) => Object.fromEntries(disk.paths().map((path) => [path, [...disk.contentOf(path)]]))

test('a power loss preserves every synced change, in whatever order overlapping syncs complete', () => {
  for (let seed = 1; seed <= 300; seed++) {
    const random = new SimRandom(seed, 'overlapping syncs')
    const disk = new SimDisk(new SimClock(), { syncMs: () => random.exponential(1) })
    const syncs: Promise<void>[] = []
    for (let step = 1; step <= 12; step++) {
      const folder = random.pick(['a', 'b'])
      if (random.chance(0.3)) {
        for (const name of disk.list(folder)) disk.remove(`${folder}/${name}`)
        disk.remove(folder)
      } else {
        disk.createFolder(folder)
        const file = disk.open(`${folder}/${random.pick(['x', 'y'])}`, 'create')
        file.write(Uint8Array.of(step), 0)
        syncs.push(disk.sync([file]), disk.syncFolder(folder))
      }
      syncs.push(disk.syncFolder(''))
    }
    disk.clock.run(Promise.all(syncs))
    const synced = contentsOf(disk)
    expect(contentsOf(disk.powerLoss(loseAllUnsynced)), `seed ${seed}`).toEqual(synced)
  }
})
