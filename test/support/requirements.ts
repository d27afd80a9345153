// Skips the tests that need a program or a privilege that this host lacks. `scripts/test` lists them with the reason.
//
//   testRequiring('jq')('title', async () => { … })                    // one test
//   const { test, beforeAll, afterAll } = suiteRequiring('chromium')   // a whole file, including its hooks

import type * as runner from 'bun:test'
import { afterAll, afterEach, beforeAll, beforeEach, test } from 'bun:test'
import { isAvailable, MISSING_REQUIREMENT_PREFIX } from './host.ts'

type Suite = Pick<typeof runner, 'test' | 'beforeAll' | 'afterAll' | 'beforeEach' | 'afterEach'>

/**
 * Returns `test` if the host meets all `requirements`, and otherwise a `test` that skips. A requirement is the name of
 * a program or one of the capabilities in `host.ts`.
 */
export function testRequiring(...requirements: string[]): typeof test {
  return suiteRequiring(...requirements).test
}

/** Like `testRequiring`, but also returns the hooks, because Bun runs the hooks of a file whose tests are all skipped. */
export function suiteRequiring(...requirements: string[]): Suite {
  const missing = requirements.filter((requirement) => !isAvailable(requirement))
  if (missing.length === 0) return { test, beforeAll, afterAll, beforeEach, afterEach }
  for (const requirement of missing) console.warn(`${MISSING_REQUIREMENT_PREFIX}${Bun.main} requires ${requirement}`)
  const ignore = (): void => {}
  return { test: test.skip, beforeAll: ignore, afterAll: ignore, beforeEach: ignore, afterEach: ignore }
}
