// A leader's replication state for one follower.
//
// - `probe`: the match point is unknown, so the leader sends one append and waits. An acknowledgement leads to
//   `replicate`.
// - `replicate`: appends are pipelined within the in-flight window. A rejection leads back to `probe`.
// - `snapshot`: the required entries have been trimmed, so appends pause during a snapshot transfer. A failure leads to
//   `probe`.
//
// `match` is the last index that the follower has stored durably, and only `restart` lowers it. `next` is the first
// index of the next entry to send.

export type FollowerProgressState = 'probe' | 'replicate' | 'snapshot'

interface InflightAppend {
  readonly last: number
  readonly bytes: number
}

export interface InflightLimits {
  readonly inflightMax: number
  readonly inflightBytesMax: number
}

export class FollowerProgress {
  match = 0
  next: number
  state: FollowerProgressState = 'probe'
  /** The tick of the follower's last message. */
  lastActiveAt: number
  /**
   * The tick of the last message that the follower sent while it was not abstaining from votes. Only such messages
   * count for check-quorum.
   */
  supportedAt: number
  /** The latest read round that the follower has acknowledged. */
  round = 0
  /** Whether the follower has reported that it currently does not vote. */
  abstaining = false
  /** The commit index last sent to the follower. */
  sentCommit = 0
  /** The index of the snapshot being sent. `snapshotAt` is the tick of its last progress report. */
  snapshotIndex = 0
  snapshotAt = 0
  #probing = false
  #window: InflightLimits
  #sent: InflightAppend[] = []
  #sentBytes = 0

  constructor(next: number, now: number, window: InflightLimits) {
    this.next = next
    this.lastActiveAt = this.supportedAt = now
    this.#window = window
  }

  get inflight(): number {
    return this.#sent.length
  }

  get paused(): boolean {
    switch (this.state) {
      case 'probe':
        return this.#probing
      case 'replicate':
        return this.windowFull
      case 'snapshot':
        return true
    }
  }

  get windowFull(): boolean {
    return this.#sent.length >= this.#window.inflightMax || this.#sentBytes >= this.#window.inflightBytesMax
  }

  /** Records a sent append whose entries end at `last`. `bytes` is 0 if it had no entries. */
  sent(last: number, bytes: number): void {
    if (this.state === 'probe') this.#probing = true
    if (bytes === 0 || this.state !== 'replicate') return
    this.next = last + 1
    this.#sent.push({ last, bytes })
    this.#sentBytes += bytes
  }

  /** Records an acknowledgement. Returns true if it advanced `match`. */
  acknowledged(index: number): boolean {
    this.#freeThrough(index)
    this.next = Math.max(this.next, index + 1)
    if (index <= this.match) return false
    this.match = index
    return true
  }

  /**
   * Handles the follower's rejection of the append whose entries start after `prevIndex`. `agreeAt` is the next index
   * to try. Returns false if the rejection is stale.
   */
  refused(prevIndex: number, agreeAt: number): boolean {
    if (this.state === 'snapshot') return false
    if (this.state === 'replicate') {
      if (prevIndex <= this.match) return false
      this.becomeProbe(this.match + 1)
      return true
    }
    if (prevIndex !== this.next - 1) return false
    this.becomeProbe(Math.max(agreeAt, this.match + 1))
    return true
  }

  /**
   * Unpauses sending after any response, so that a lost probe or a full window of lost appends cannot stall
   * replication.
   */
  unpause(): void {
    this.#probing = false
    if (this.state === 'replicate' && this.windowFull) this.#freeThrough(this.#sent[0].last)
  }

  becomeProbe(next: number): void {
    this.#become('probe')
    this.next = next
  }

  becomeReplicate(): void {
    this.#become('replicate')
    this.next = this.match + 1
  }

  becomeSnapshot(index: number, now: number): void {
    this.#become('snapshot')
    this.snapshotIndex = index
    this.snapshotAt = now
    this.next = index + 1
  }

  /** Resets the progress of a follower that lost acknowledged entries. */
  restart(next: number): void {
    this.match = 0
    this.becomeProbe(next)
  }

  #become(state: FollowerProgressState): void {
    this.state = state
    this.#probing = false
    this.#sent = []
    this.#sentBytes = 0
  }

  #freeThrough(index: number): void {
    let freed = 0
    while (freed < this.#sent.length && this.#sent[freed].last <= index) this.#sentBytes -= this.#sent[freed++].bytes
    if (freed > 0) this.#sent.splice(0, freed)
  }
}
