// Known Raft implementation bugs that the simulator's tests inject. The simulator must detect each within a stated
// number of seeds, which shows that its invariant checks work.

export type InjectedRaftBug =
  /** Commit entries of earlier terms by counting copies (Raft §5.4.2, figure 8). */
  | 'count-old-terms'
  /** Confirm a new read with the responses to an earlier heartbeat round. */
  | 'reuse-read-round'
  /** Apply entries before they are committed. */
  | 'apply-before-commit'
  /** Install a snapshot that is older than the local commit index. */
  | 'install-over-newer'
  /**
   * Start a membership change while another is uncommitted, or before the leader has committed an entry of its term.
   */
  | 'two-changes'
  /** Vote for every sufficiently up-to-date candidate in a term. */
  | 'vote-twice'
  /** Vote without checking the candidate's log. */
  | 'vote-blindly'
  /** Treat a data folder that was rolled back like any other. */
  | 'trust-rolled-back'
