// The totals and the history of losses that a queue derives from its departures.

import { expect, test } from 'bun:test'
import { GuardRig, RELEASE } from './guard-rig.ts'

test('counts only the merged jobs as merged', () => {
  const rig = GuardRig.with({ order: 'key', merge: true, mergeKeepsLast: false }).add(4)
  rig.settle(rig.receive(1))
  rig.receive(1)
  expect(rig.describe().totals).toMatchObject({ completed: 4, merged: 3, lost: 0 })
})

test('lists the losses that are noticed together as one entry', () => {
  const rig = GuardRig.with().add(3)
  for (const beforeOffset of [1, 2]) {
    rig.settle(rig.receive(3), RELEASE)
    rig.run(rig.broker.trim('jobs', 0, beforeOffset))
  }
  rig.receive(3)
  const { totals, losses } = rig.describe()
  expect(totals).toMatchObject({ completed: 0, lost: 2 })
  expect(losses).toMatchObject([{ cause: 'deletion', from: 0, until: 2, count: 2 }])
})
