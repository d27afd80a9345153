// Mistakes that other systems have shipped, to be made on purpose. Only tests of the simulator set one. They prove that its invariants
// work: each mistake has to be found within a stated number of seeds.

export type PlantedFault =
  /** Takes a commit of anything from any member of the past. */
  | 'commit-without-fencing'
  /** Gives a partition to the next member before the one that holds it has dropped it. */
  | 'assign-before-revoked'
  /** Lets a refused commit of an old generation count as a sign of life. */
  | 'session-reset-by-stale-commit'
  /** Commits what an aborted transaction had pending. */
  | 'offsets-applied-on-abort'
  /** Lets a member read on from what is committed while a transaction has an offset pending there. */
  | 'older-position-while-pending'
