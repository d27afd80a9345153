// The injected bugs that the cluster simulation must detect. `scripts/sim --world cluster --seeds 1..1000 --search`
// reports how many seeds it takes to detect each one.

import type { InjectedBug } from '../../../src/core/base/index.ts'

const CLUSTER_BUG_SET: Readonly<Record<InjectedBug, true>> = {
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

export const CLUSTER_INJECTED_BUGS = Object.keys(CLUSTER_BUG_SET) as InjectedBug[]

export function isClusterInjectedBug(name: string): name is InjectedBug {
  return name in CLUSTER_BUG_SET
}
