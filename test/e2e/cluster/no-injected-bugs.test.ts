// Checks that test-only code is stripped from the executable.

import { expect, test } from 'bun:test'
import { binaryPath } from '../../support/broker-process.ts'
import { INJECTED_BUGS } from '../../sim/injected-bugs.ts'

test('the executable contains none of the injected bugs', async () => {
  const binary = Buffer.from(await Bun.file(binaryPath()).arrayBuffer())
  // Confirm that string literals can be found in the binary, so that the next check is meaningful.
  expect(binary.includes('pre-candidate')).toBe(true)
  expect(INJECTED_BUGS.filter((name) => binary.includes(name))).toEqual([])
})
