import { expect, test } from 'bun:test'
import { LossAudit } from '../../../src/edge/cli/demo/loss-audit.ts'

test('the demo counts a record as lost if it disappears or is replaced, but not if its partition is unavailable', async () => {
  const audit = new LossAudit()
  const records = [0, 1, 2].map((offset) => ({ offset, id: offset + 1 }))
  for (const record of records) audit.acknowledge(0, record)
  await audit.check(() => Promise.resolve(null))
  expect([audit.readBackCount, audit.lostCount]).toEqual([0, 0])
  await audit.check(() => Promise.resolve(records))
  expect([audit.readBackCount, audit.lostCount]).toEqual([3, 0])
  await audit.check(() => Promise.resolve([records[0], { offset: 1, id: 9 }]))
  expect([audit.acknowledgedCount, audit.lostCount]).toEqual([3, 2])
})
