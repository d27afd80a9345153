// Tests the retry of a request whose first attempt is in the log but not yet committed.

import { expect, test } from 'bun:test'
import type { Replica } from '../../../../src/core/data/replicas/index.ts'
import { findRecordsByIdempotencyKey } from '../../../../src/core/data/produce/idempotency.ts'

const KEY_LOOKUPS_MAX = 10

/** Creates a stub replica that reports one record for any key. Its commit waits resolve to `fates` in order. */
function createStubReplica(fates: string[]): Replica {
  let looks = 0
  return {
    isLoading: false,
    partition: 0,
    findStoredKey() {
      if (++looks > KEY_LOOKUPS_MAX) throw new Error('the key lookup repeats without yielding to the event loop')
      return { ranges: [{ appendedAt: 1, lastOffset: 7 }] }
    },
    wallMsOf: (appendedAt: number) => appendedAt,
    whenCommitted: () => (fates.length === 0 ? 'committed' : Promise.resolve(fates.shift())),
    refusalOf: (reason: string) => ({ kind: 'commit-unknown', reason }),
  } as unknown as Replica
}

test('an idempotency key lookup returns commit-unknown if the ISR is too small or the broker has lost leadership', async () => {
  for (const fate of ['too-few-in-sync', 'lead-ended']) {
    const fates = Array.from({ length: 100 }, () => fate)
    expect(await findRecordsByIdempotencyKey([createStubReplica(fates)], new Uint8Array(32))).toEqual({
      kind: 'commit-unknown',
      reason: fate,
    } as never)
  }
})

test('an idempotency key lookup waits until the original request has committed or failed, and then looks up the key again', async () => {
  expect(await findRecordsByIdempotencyKey([createStubReplica(['committed'])], new Uint8Array(32))).toMatchObject([
    { partition: 0 },
  ])
  expect(
    await findRecordsByIdempotencyKey([createStubReplica(['disk-full', 'committed'])], new Uint8Array(32)),
  ).toMatchObject([{ partition: 0 }])
})
