// The messages that Raft replicas exchange. They may be lost, duplicated, delayed or reordered, so only the term
// establishes whether a message is current. `term` is the sender's term, except in a pre-vote and its grant, which
// carry the term that the candidate would campaign in. A snapshot's payload is transferred separately, and the driver
// delivers `install` once it is complete.

import type { ReplicaId } from '../replica-id.ts'
import type { RaftLogPosition, RaftSnapshotMetadata } from '../driver/storage.ts'
import type { RaftEntry } from '../log/entry.ts'

export interface RaftEnvelope {
  readonly from: ReplicaId
  readonly to: ReplicaId
  readonly term: number
}

export type RaftMessageBody =
  /** `voters` is the newest voter set in the sender's log. */
  | {
      readonly kind: 'pre-vote'
      readonly lastIndex: number
      readonly lastTerm: number
      readonly voters?: readonly ReplicaId[] | undefined
    }
  | { readonly kind: 'pre-vote-reply'; readonly granted: boolean }
  /**
   * `transfer` means that the leader requested this election. A voter then does not reject the request merely because
   * the leader is alive.
   */
  | { readonly kind: 'vote'; readonly lastIndex: number; readonly lastTerm: number; readonly transfer: boolean }
  | { readonly kind: 'vote-reply'; readonly granted: boolean }
  | {
      readonly kind: 'append'
      readonly prevIndex: number
      readonly prevTerm: number
      readonly entries: readonly RaftEntry[]
      readonly commit: number
    }
  /** The follower's log durably matches the leader's up to `matchIndex`. */
  | { readonly kind: 'append-reply'; readonly matchIndex: number }
  /**
   * Rejects an append because the entry at `prevIndex` did not match. `hintIndex` is the highest index at which the two
   * logs may still match.
   */
  | {
      readonly kind: 'append-refused'
      readonly prevIndex: number
      readonly hintIndex: number
      readonly hintTerm: number
    }
  /**
   * `commit` is capped at the receiver's match index. `round` identifies the latest round of heartbeats that confirms
   * leadership for reads.
   */
  | { readonly kind: 'heartbeat'; readonly commit: number; readonly round: number }
  /** `abstaining` means that the sender lost acknowledged entries and currently does not vote. */
  | { readonly kind: 'heartbeat-reply'; readonly round: number; readonly abstaining: boolean }
  | { readonly kind: 'install'; readonly head: RaftSnapshotMetadata }
  /** Sent during a leadership transfer to make an up-to-date voter campaign immediately. */
  | { readonly kind: 'timeout-now' }
  /** Notifies the receiver that its term is stale. The envelope carries the newer term. */
  | { readonly kind: 'newer-term' }
  /**
   * Asks the leader to replicate its log to the sender. A replica sends this message if it is not allowed to campaign
   * or cannot win an election. `mending` means that the sender lost entries that it had acknowledged.
   */
  | { readonly kind: 'follow'; readonly lastIndex: number; readonly mending: boolean }
  | { readonly kind: 'leader-hint'; readonly leader: ReplicaId | null }
  /**
   * Lets voters detect that a data folder was rolled back. Sent with term 0. `stored` is the
   * last committed entry on the sender's disk. `seen` is the latest `stored` value that the sender got from the
   * receiver.
   */
  | { readonly kind: 'witness'; readonly stored: RaftLogPosition; readonly seen: RaftLogPosition }

export type RaftMessage = RaftEnvelope & RaftMessageBody

export type RaftMessageOf<Kind extends RaftMessageBody['kind']> = Extract<RaftMessage, { kind: Kind }>
