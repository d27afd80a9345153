// The rule: a deleted or replaced value stays so, for every reader. No change may move a key away from its records.

import { describe, expect, test } from 'bun:test'
import { KeepingRig } from './keeping-rig.ts'

describe.each([
  ['grow', 'topics/t/partitions', { count: 4 }],
  ['retire', 'topics/t/partitions/1/retire', { afterMs: 86_400_000 }],
])('%s', (_, path, body) => {
  test.each([
    ['compact', true, false],
    ['both', true, false],
    ['keys', true, false],
    ['compact', false, true],
    ['delete', true, true],
  ])('with cleanup=%s and records: %p is accepted: %p', (cleanup, hasRecords, isAccepted) => {
    const rig = new KeepingRig().start()
    rig.call('PUT', 'topics/t', { partitions: 2, config: { cleanup } })
    if (hasRecords) rig.add('t', 'a1')
    const reply = rig.http('POST', path, body)
    expect(reply.ok).toBe(isAccepted)
    expect(JSON.stringify(reply).includes('must stay in one partition')).toBe(!isAccepted)
  })
})
