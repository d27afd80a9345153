// Clients keep entity tags across upgrades, so their format must not change.

import { expect, test } from 'bun:test'
import { formatEtag } from '../../../../src/core/services/keys/condition.ts'
import { fc } from '../../../fast-check.ts'

test('an entity tag has the offset in decimal, and the leader epoch and the append time in base 36', async () => {
  const examples = [0, 36 ** 5 - 1, 36 ** 5, 36 ** 8 + 1, Number.MAX_SAFE_INTEGER].map((ms): [number] => [ms])
  await fc.assert(
    fc.property(fc.maxSafeNat(), (ms) => expect(formatEtag(42, 36, ms)).toBe(`42-10-${ms.toString(36)}`)),
    { examples },
  )
})
