// Tests the plan for a webhook if its stored settings or the topic's uses are incomplete.

import { expect, test } from 'bun:test'
import { planChange } from '../../../src/core/services/changes/index.ts'

const topic = { name: 't', cleanup: 'delete' }
const plan = (before: object, settings: object, usage: object) =>
  planChange({ kind: 'webhook', topic, before, settings }, usage, { isDryRun: true }).map(({ code }) => code)

test('an absent setting equals an unset one', () => {
  const usage = { uses: [{ kind: 'queue', name: 'q', hasTags: true, isOrdered: true }], isComplete: true }
  expect(plan({}, { keyPointer: null, tagPointer: null, cloudEvents: null }, usage)).toEqual([])
  expect(plan({ keyPointer: '/a', tagPointer: '/a' }, {}, usage)).toEqual([
    'webhook-tags-removed',
    'webhook-key-removed',
  ])
})

test('removing the pointers has no harm if no queue is known to depend on them', () => {
  expect(plan({ keyPointer: '/a', tagPointer: '/a' }, {}, { uses: [], isComplete: false })).toEqual([])
})
