export type { Appended, AppendRefusal } from './append-outcome.ts'
export type { FetchPlace, Following, LeaderEnds } from './following.ts'
export type { CommitFate, CommitWaiter } from './high-watermark.ts'
export type { PartitionConfig } from './housekeeping.ts'
export { type HeldKey, KeyBudget } from './idempotency-keys.ts'
export {
  aloneUnder,
  type Assignment,
  type DivergentEnd,
  type InSyncProposal,
  type LagBounds,
  type ProposalFate,
} from './in-sync-set.ts'
export { Partition } from './partition.ts'
export type { CommitPoint, PartitionChange, PartitionOptions, PartitionStatus } from './partition-options.ts'
export type { FetchVerdict } from './partition-reads.ts'
export { SNAPSHOT_BYTES_MAX } from './producers/producer-snapshot.ts'
export type { StatePart, StateParts } from './producers/state-parts.ts'
export { shownBatches } from './transactions/shown-batches.ts'
export type { OpenTransaction } from './transactions/transactions.ts'
