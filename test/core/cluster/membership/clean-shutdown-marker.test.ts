// Tests how a starting broker detects whether unsynced writes of the previous process may have been lost.

import { expect, test } from 'bun:test'
import { CleanShutdownMarker } from '../../../../src/core/cluster/membership/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { loseAllUnsynced, SimDisk } from '../../../sim/disk.ts'

test('a shutdown counts as unclean only if the process was killed and the host may have rebooted (its boot id changed or is unknown)', () => {
  let disk = new SimDisk(new SimClock())
  const begin = (bootId: string | null): CleanShutdownMarker => {
    const started = new CleanShutdownMarker(disk, bootId)
    disk.clock.run(started.begin())
    return started
  }
  const first = begin('boot 1')
  expect(first.wasClean).toBe(true)
  disk.clock.run(first.end())
  expect(begin('boot 2').wasClean).toBe(true)
  disk = disk.kill()
  expect(begin('boot 2').wasClean).toBe(true)
  disk = disk.powerLoss(loseAllUnsynced)
  expect(begin('boot 3').wasClean).toBe(false)
  disk = disk.kill()
  expect(begin(null).wasClean).toBe(false)
  disk = disk.kill()
  expect(begin(null).wasClean).toBe(false)
})

test('an unclean shutdown is still reported after a second restart if the controller has not been notified of it yet', () => {
  const disk = new SimDisk(new SimClock())
  disk.clock.run(new CleanShutdownMarker(disk, 'boot 1').begin())
  const next = disk.powerLoss(loseAllUnsynced)
  expect(new CleanShutdownMarker(next, 'boot 2').wasClean).toBe(false)
  const again = next.kill()
  expect(new CleanShutdownMarker(again, 'boot 2').wasClean).toBe(false)
})
