// Bugs known from other systems that the simulator's tests inject on purpose. Each must be detected within a fixed
// number of seeds, which shows that the invariant checks work.

export type InjectedGroupBug =
  /** Accepts a commit for any partition from a member with any old generation. */
  | 'commit-without-fencing'
  /** Assigns a partition to its next owner before the current owner has released it. */
  | 'assign-before-revoked'
  /** Renews the session on a commit that is rejected for its stale generation. */
  | 'session-reset-by-stale-commit'
  /** Commits the pending offsets of an aborted transaction. */
  | 'offsets-applied-on-abort'
  /** Lets a member read from the committed offset while a transaction has an offset pending in the partition. */
  | 'older-position-while-pending'
