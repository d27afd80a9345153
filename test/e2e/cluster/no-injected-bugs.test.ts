// Checks that test-only code is stripped from the executable.

import { expect, test } from 'bun:test'
import { binaryPath } from '../../support/broker-process.ts'
import type { InjectedBug } from '../../../src/core/base/index.ts'
import type { InjectedGroupBug as GroupFault } from '../../../src/core/groups/index.ts'
import type { InjectedRaftBug as RaftFault } from '../../../src/core/raft/index.ts'

const INJECTED_BUGS: Readonly<Record<InjectedBug | GroupFault | RaftFault, true>> = {
  'commit-without-fencing': true,
  'assign-before-revoked': true,
  'session-reset-by-stale-commit': true,
  'offsets-applied-on-abort': true,
  'older-position-while-pending': true,
  'count-old-terms': true,
  'reuse-read-round': true,
  'apply-before-commit': true,
  'install-over-newer': true,
  'two-changes': true,
  'vote-twice': true,
  'vote-blindly': true,
  'trust-rolled-back': true,
  'count-unsynced': true,
  'truncate-to-watermark': true,
  'skip-epoch-check': true,
  'commit-alone': true,
  'commit-below-minimum': true,
  'shrink-at-once': true,
  'join-too-early': true,
  'forget-producers': true,
  'answer-before-watermark': true,
  'serve-above-watermark': true,
  'append-unchecked': true,
  'accept-old-partition-epoch': true,
  'elect-out-of-sync': true,
  'drop-last-copy': true,
  'hide-damage': true,
  'count-unclean-clean': true,
  'ignore-lease': true,
  'answer-after-lead': true,
  'repeat-blindly': true,
  'lease-twice': true,
  'ack-lapsed-lease': true,
  'count-failure-twice': true,
  'pass-leased': true,
  'copy-without-key': true,
  'ignore-key-order': true,
  'serve-first-open': true,
  'mark-undecided': true,
  'end-any-epoch': true,
  'join-after-append': true,
  'abort-unknown-commit': true,
  'deliver-unbound': true,
  'deliver-slot-early': true,
  'cancel-bound': true,
  'allow-without-lease': true,
  'remove-last-admin': true,
  'trust-restored-folder': true,
  'report-unknown-end': true,
}

test('the executable contains none of the injected bugs', async () => {
  const binary = Buffer.from(await Bun.file(binaryPath()).arrayBuffer())
  // Confirm that string literals can be found in the binary, so that the next check is meaningful.
  expect(binary.includes('pre-candidate')).toBe(true)
  expect(Object.keys(INJECTED_BUGS).filter((name) => binary.includes(name))).toEqual([])
})
