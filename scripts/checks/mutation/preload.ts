// Runs before a test file in the sandbox. It switches one mutant on, or else reports which mutants the tests reach.

import { afterAll } from 'bun:test'
import { writeFileSync } from 'node:fs'

/** The instrumented code reads and updates this object. It throws if it reaches the mutant over `hitLimit` times. */
const stryker = {
  activeMutant: process.env['MUTANT_ID'],
  hitCount: 0,
  hitLimit: Number(process.env['MUTANT_HITS_MAX']),
  mutantCoverage: { static: {}, perTest: {} },
}
Object.assign(globalThis, { __stryker__: stryker })

const report = process.env['MUTANT_REPORT']
if (report !== undefined) {
  afterAll(() => {
    const { user, system } = process.cpuUsage()
    writeFileSync(report, JSON.stringify({ hits: stryker.mutantCoverage.static, cpuS: (user + system) / 1e6 }))
  })
}
