// Mistakes that the simulator makes on purpose: it must find each of them, or its invariants prove nothing. Most have been shipped by
// others. The place of a mistake asks `NARU_PLANTS && isPlanted(…)`, so that neither the question nor the mistake is in an executable.

export type Plant =
  /** A follower names an end that it has not synced. */
  | 'count-unsynced'
  /** A follower cuts its log at its high watermark, and not where the histories part (KIP-101). */
  | 'truncate-to-watermark'
  /** A leader takes every follower's history for its own. */
  | 'skip-epoch-check'
  /** The high watermark is what the leader alone has synced. */
  | 'commit-alone'
  /** The high watermark moves although fewer replicas are in sync than must be. */
  | 'commit-below-minimum'
  /** A replica that the leader wants out of the in-sync set counts no more, before the controller has agreed. */
  | 'shrink-at-once'
  /** A replica joins the in-sync set before it has all that is committed. */
  | 'join-too-early'
  /** A replica that begins anew above the start does without what its leader knows of producers and keys. */
  | 'forget-producers'
  /** `acks=all` is answered when the leader has synced. */
  | 'answer-before-watermark'
  /** Readers get what is not committed. */
  | 'serve-above-watermark'
  /** A follower appends what its leader sends without looking at checksums. */
  | 'append-unchecked'
  /** The controller takes a change of the in-sync set that was made of an earlier state of the partition. */
  | 'accept-old-partition-epoch'
  /** Any replica on a broker that lives may lead. */
  | 'elect-out-of-sync'
  /** The replicas that a reassignment takes away go before those that it adds are in sync. */
  | 'drop-last-copy'
  /** A broker does not tell the controller of its damaged replicas. */
  | 'hide-damage'
  /** A start after a loss of power says that the stop before it was clean. */
  | 'count-unclean-clean'
  /** A leader and a coordinator that the controller has not heard for long go on answering. */
  | 'ignore-lease'
  /** A coordinator answers although its partition is led by another broker. */
  | 'answer-after-lead'
  /** A queue hands out a record that is in hand. */
  | 'lease-twice'
  /** A queue takes the acknowledgement of a delivery that has failed, while another one is under way. */
  | 'ack-lapsed-lease'
  /** A delivery that fails counts as two. */
  | 'count-failure-twice'
  /** A queue goes on behind a record that is in hand, and does not remember it. */
  | 'pass-leased'
  /** A dead record is copied under another key each time. */
  | 'copy-without-key'
  /** A queue that keeps the order of keys does not look who has a record of the key in hand. */
  | 'ignore-key-order'
  /** A forwarded batch is sent again although nothing would tell the repeat from a new one. */
  | 'repeat-blindly'
  /** The last stable offset lets readers have the first record of a transaction that is open. */
  | 'serve-first-open'
  /** Partitions are told how a transaction ends before that is decided for good. */
  | 'mark-undecided'
  /** A commit or an abort that is late ends the present transaction of its producer id (KAFKA-17754). */
  | 'end-any-epoch'
  /** A partition joins a transaction after the first batch has gone there. */
  | 'join-after-append'
  /** Scheduled records go to their partition before it is committed that they do. */
  | 'deliver-unbound'
  /** The wheel of scheduled records gives out a slot too early. */
  | 'deliver-slot-early'
  /** A scheduled record is cancelled while it is on its way. */
  | 'cancel-bound'
  /** A client aborts a transaction whose commit was not answered, and does the same again in another. */
  | 'abort-unknown-commit'
  /** A broker that the controller has not heard for long goes on letting in whoever it knows. */
  | 'allow-without-lease'
  /** The last key that may change access is taken away. */
  | 'remove-last-admin'
  /** A restarted broker leads without comparing logs, although its data folder may have been rolled back. */
  | 'trust-restored-folder'
  /** A new leader reports the end of the log before it knows the commit point. */
  | 'report-unknown-end'

let planted: Plant | null = null

/** From now on that mistake is made, by every broker of this process; null: none is. */
export function plant(mistake: Plant | null): void {
  planted = mistake
}

export function isPlanted(mistake: Plant): boolean {
  return planted === mistake
}
