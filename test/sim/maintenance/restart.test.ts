// Runs one event of the maintenance simulation. The nightly suite runs all of them.

import { expect, test } from 'bun:test'
import { runMaintenanceSim } from './run.ts'

test('no application notices a restart', () => {
  expect(runMaintenanceSim(2, { plan: ['restart'] }).failure).toBeNull()
})

test('no application notices a restart while requests wait for memory', () => {
  expect(runMaintenanceSim(4, { plan: ['restart'], largeRecords: true }).failure).toBeNull()
})
