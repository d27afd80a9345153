// Tests the rule that assigns test files to the tiers of scripts/test.

import { expect, test } from 'bun:test'
import { FAST_UNIT_FILE_MS_MAX, isInTier, PARTS, selectByPath } from '../scripts/checks/test-tiers.ts'

const SLOW_MS = FAST_UNIT_FILE_MS_MAX + 1

test.each([
  ['test/core/storage/log/a.test.ts', FAST_UNIT_FILE_MS_MAX, 'quick default full'],
  ['test/core/storage/log/a.test.ts', SLOW_MS, 'full'],
  ['test/a.test.ts', undefined, 'quick default full'],
  ['test/sim/smoke.test.ts', SLOW_MS, 'default full'],
  ['test/sim/a.test.ts', 1, 'full'],
  ['test/e2e/smoke.test.ts', SLOW_MS, 'default full'],
  ['test/client/a.test.ts', undefined, 'full'],
])('%s with the duration %p runs in the tiers: %s', (file, durationMs, expected) => {
  const tiers = (['quick', 'default', 'full'] as const).filter((tier) => isInTier(tier, file, durationMs))
  expect(tiers.join(' ')).toBe(expected)
})

const [RAFT, STORE] = ['test/core/raft/a.test.ts', 'test/core/raft-store/a.test.ts']

test.each([
  ['src/core/raft', [RAFT]],
  ['src/core/raft/log/entries.ts', [RAFT]],
  ['test/core', [RAFT, STORE]],
  [STORE, [STORE]],
  ['test/core/other', []],
  ['docs', []],
])('the path %s selects %j', (path, expected) => {
  expect(selectByPath([RAFT, STORE], path)).toEqual(expected)
})

test('the workflow has a job for every part of the full tier', async () => {
  const workflow = await Bun.file(new URL('../.github/workflows/test.yml', import.meta.url)).text()
  expect(workflow).toContain(`part: [${PARTS.join(', ')}]`)
})
