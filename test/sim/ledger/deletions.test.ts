// Runs each scenario of the ledger's deletion checks once.

import { expect, test } from 'bun:test'
import { withInjectedBug } from '../injected-bugs.ts'
import { simulateDeletions } from './deletions.ts'

test.each([
  ['keep', true],
  ['keep', false],
  ['deleteDone', true],
  ['deleteDone', false],
] as const)('deletion by %s keeps every promise (archived: %p)', (deletesBy, isArchived) => {
  expect(() => simulateDeletions(1, { deletesBy, isArchived, hasGroup: true })).not.toThrow()
})

test.each([
  ['trim-finished', 'keep', 'L8', true],
  ['trim-finished', 'deleteDone', 'L8', true],
  ['release-before-queue', 'keep', 'L9', false],
  ['snapshot-each-cleanup', 'keep', 'L11', false],
  ['snapshot-each-cleanup', 'deleteDone', 'L11', false],
] as const)(
  'the ledger detects the injected bug %s under %s as a violation of %s',
  (bug, deletesBy, invariant, isArchived) => {
    const run = (): void => simulateDeletions(1, { deletesBy, isArchived, hasGroup: true })
    expect(() => withInjectedBug(bug, run)).toThrow(`${invariant}:`)
  },
)
