// Corruption in deleted records is neither reported nor repaired, so it must not stop the cleanup of their segment.

import { expect, test } from 'bun:test'
import { LogRig, TEST_LOG_CONFIG } from './log-rig.ts'

const CLEANUPS = [
  ['closes', { segmentMs: 1_000 }, ({ log }: LogRig) => log.swappableEnd],
  ['expires', { retentionMs: 1_000 }, ({ log }: LogRig) => log.startOffset],
] as const

for (const isRestarted of [false, true])
  test.each(CLEANUPS)(`such a segment %s by age${isRestarted ? ' after a restart' : ''}`, (_, config, cleanedEnd) => {
    const stuck: number[] = []
    for (let position = 0, deletedBytes = 1; position < deletedBytes; position++) {
      let rig = LogRig.fresh({ ...TEST_LOG_CONFIG, ...config })
      deletedBytes = rig.append('deleted').length
      rig.settle()
      rig.disk.flip(rig.log.segments.list[0].path, position, 3)
      rig.append('kept')
      rig.settle()
      rig.clock.run(rig.log.trim(1))
      if (isRestarted) {
        rig.clock.run(rig.log.close())
        rig = rig.next().open()
      }
      const maintain = (): void => rig.clock.run(rig.log.maintain(Infinity, { isCleanedSparsely: true }))
      maintain()
      expect(rig.log.startOffset).toBe(1)
      rig.clock.pass(2_000)
      maintain()
      if (rig.log.damage === null && cleanedEnd(rig) !== 2) stuck.push(position)
    }
    expect(stuck).toEqual([])
  })
