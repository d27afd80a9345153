// Tests the rule that assigns test files to the tiers of scripts/test.

import { expect, test } from 'bun:test'
import { DEFAULT_TIER_FILE_MS_MAX, isInTier, PARTS } from '../scripts/checks/test-tiers.ts'

const SLOW_MS = DEFAULT_TIER_FILE_MS_MAX + 1

test.each([
  ['test/core/storage/log/a.test.ts', SLOW_MS, 'quick default full'],
  ['test/a.test.ts', undefined, 'quick default full'],
  ['test/sim/a.test.ts', DEFAULT_TIER_FILE_MS_MAX, 'default full'],
  ['test/sim/a.test.ts', SLOW_MS, 'full'],
  ['test/e2e/cli/a.test.ts', undefined, 'default full'],
  ['test/client/a.test.ts', SLOW_MS, 'full'],
])('%s with the duration %p runs in the tiers: %s', (file, durationMs, expected) => {
  const tiers = (['quick', 'default', 'full'] as const).filter((tier) => isInTier(tier, file, durationMs))
  expect(tiers.join(' ')).toBe(expected)
})

test('the workflow has a job for every part of the full tier', async () => {
  const workflow = await Bun.file(new URL('../.github/workflows/test.yml', import.meta.url)).text()
  expect(workflow).toContain(`part: [${PARTS.join(', ')}]`)
})
