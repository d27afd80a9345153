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

/** Returns a restarted log with one segment: a deleted batch, and two more that are 0.8 seconds apart. */
function restartWith(config: object, corruptOffsets: readonly number[]): LogRig {
  const rig = LogRig.fresh({ ...TEST_LOG_CONFIG, ...config })
  const positions = [0, 0, 800].map((pauseMs) => {
    const position = rig.log.bytes
    rig.clock.pass(pauseMs)
    rig.append('value')
    rig.settle()
    return position
  })
  rig.clock.run(rig.log.trim(1))
  const { path } = rig.log.segments.list[0]
  rig.clock.run(rig.log.close())
  const restarted = rig.next().open()
  for (const offset of corruptOffsets) restarted.disk.flip(path, positions[offset], 3)
  return restarted
}

test.each([
  [0, [], 3],
  [60_000, [], 0],
  [60_000, [0], 3],
  [-1, [0], 0],
])('with segmentMs %d and corruption at %j, the closed segments end at %d', (segmentMs, corruptOffsets, end) => {
  const { clock, log } = restartWith({ segmentMs }, corruptOffsets)
  clock.run(log.maintain(Infinity, { isCleanedSparsely: true }))
  expect(log.swappableEnd).toBe(end)
})

test.each([[[0]], [[1]], [[2]], [[0, 1]], [[0, 2]], [[0, 1, 2]]])(
  'corruption at %j does not make the newest record expire with the older ones',
  (corruptOffsets) => {
    const { clock, log } = restartWith({ retentionMs: 1_000 }, corruptOffsets)
    clock.pass(500)
    clock.run(log.maintain())
    expect(log.startOffset).toBe(1)
  },
)
