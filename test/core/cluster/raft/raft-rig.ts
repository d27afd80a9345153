// A deterministic in-memory Raft cluster for testing individual rules. Messages stay in inboxes until the test delivers
// them, storage writes complete immediately unless paused, and time advances only by explicit ticks. Replica n
// campaigns after electionTicks + n − 1 = 8 + n ticks without a leader, and contacts its peers in round-robin order.

import { assert } from '../../../../src/core/foundation/base/index.ts'
import {
  defaultRaftOptions,
  type RaftEntry,
  lastIndexOf,
  type RaftMessage,
  nodeIdOf,
  type RaftLogPosition,
  Raft,
  type RaftOptions,
  type RaftReady,
  type ReplicaId,
  replicaIdOf,
  type RaftSnapshotMetadata,
  type VoteState,
  type RaftWrite,
} from '../../../../src/core/cluster/raft/index.ts'
import { SimRaftLog } from '../../../sim/raft/log-image.ts'

export const testReplicaIdOf = (node: number): ReplicaId => replicaIdOf(node, 'a')

const testRaftOptions: RaftOptions = {
  ...defaultRaftOptions,
  electionTicks: 9,
  heartbeatTicks: 1,
  quorumTicks: 9,
}

export class RaftTestReplica {
  readonly id: ReplicaId
  readonly inbox: RaftMessage[] = []
  readonly applied: RaftEntry[] = []
  readonly restored: RaftSnapshotMetadata[] = []
  readonly reads: number[] = []
  readonly droppedReads: number[] = []
  log = new SimRaftLog()
  vote: VoteState = { term: 0, votedFor: null }
  /** If true, vote saves and log writes stay pending until the test calls `finishVote` and `finishWrite`. */
  held = false
  pendingVote: VoteState | null = null
  pendingWrites: RaftWrite[] = []
  raft: Raft
  readonly #options: RaftOptions

  constructor(node: number, options: RaftOptions, genesis: readonly ReplicaId[]) {
    this.id = testReplicaIdOf(node)
    this.#options = options
    if (genesis.length > 0) {
      this.log.append([{ index: 1, count: 1, term: 1, body: { kind: 'voters', voters: genesis } }])
      this.vote = { term: 1, votedFor: null }
    }
    this.raft = this.start()
  }

  /** Restarts the replica from its stored state. The inbox and all pending writes are discarded. */
  start(abstainUntil: RaftLogPosition | null = null): Raft {
    this.inbox.length = 0
    this.pendingVote = null
    this.pendingWrites = []
    const { log } = this
    const storage = {
      vote: () => this.vote,
      snapshot: () => log.snapshot?.head ?? null,
      firstIndex: () => log.firstIndex,
      lastIndex: () => log.lastIndex,
      term: (index: number) => log.term(index),
      memberships: () => log.memberships(),
      startOf: (index: number) => log.startOf(index),
      entries: (from: number, upTo: number, bytesMax: number) => log.entries(from, upTo, bytesMax),
    }
    let draws = 0
    const random = { u32: () => nodeIdOf(this.id) - 1 + this.#options.electionTicks * draws++, fill: () => {} }
    this.raft = new Raft({ id: this.id, storage, options: this.#options, random, abstainUntil })
    return this.raft
  }

  /** Processes and returns one `RaftReady`, or returns null if there is none. The caller must deliver its messages. */
  process(): RaftReady | null {
    const ready = this.raft.ready()
    if (ready === null) return null
    if (ready.vote !== null) this.pendingVote = ready.vote
    this.pendingWrites.push(...ready.writes)
    if (!this.held) this.finishStorage()
    if (ready.restore !== null) {
      this.restored.push(ready.restore)
      this.raft.applied(ready.restore.index)
    }
    this.applied.push(...ready.committed)
    if (ready.committed.length > 0) this.raft.applied(lastIndexOf(ready.committed.at(-1)!))
    this.reads.push(...ready.reads)
    this.droppedReads.push(...ready.droppedReads)
    return ready
  }

  finishStorage(): void {
    if (this.pendingVote !== null) this.finishVote()
    while (this.pendingWrites.length > 0) this.finishWrite()
  }

  finishVote(): void {
    assert(this.pendingVote !== null, 'no vote is being saved')
    this.vote = this.pendingVote
    this.pendingVote = null
    this.raft.voteSaved()
  }

  finishWrite(): void {
    const write = this.pendingWrites.shift()
    assert(write !== undefined, 'no write is under way')
    this.log.apply(write, (head) => ({ head, chain: 0 }))
    this.raft.stored(write.seq)
  }

  /** Takes a snapshot at the applied `index` and removes the log entries that it covers. */
  compact(index: number): void {
    const term = this.log.term(index)
    assert(term !== null && index <= this.raft.appliedIndex, 'nothing to make a snapshot of')
    this.log.compact({ head: { index, term, voters: this.raft.votersAt(index) }, chain: 0 }, index + 1)
    this.raft.onSnapshotCreated(index)
  }
}

export class RaftClusterRig {
  readonly replicas = new Map<number, RaftTestReplica>()
  /** Messages that match this predicate are dropped. */
  lose: (message: RaftMessage) => boolean = () => false
  readonly options: RaftOptions

  constructor(nodes: number, o: { voters?: readonly number[]; options?: Partial<RaftOptions> } = {}) {
    this.options = { ...testRaftOptions, ...o.options }
    const voters = o.voters ?? Array.from({ length: nodes }, (_, i) => i + 1)
    for (let node = 1; node <= nodes; node++) {
      const genesis = voters.includes(node) ? voters.map(testReplicaIdOf) : []
      const replica = new RaftTestReplica(node, this.options, genesis)
      replica.raft.contact(voters.map(testReplicaIdOf))
      this.replicas.set(node, replica)
    }
  }

  at(node: number): RaftTestReplica {
    const replica = this.replicas.get(node)
    assert(replica !== undefined, 'no such replica')
    return replica
  }

  raft(node: number): Raft {
    return this.at(node).raft
  }

  /** Processes one `RaftReady` of `node` and puts its messages in the recipients' inboxes. */
  process(node: number): RaftReady | null {
    const ready = this.at(node).process()
    for (const message of ready?.messages ?? []) this.post(message)
    return ready
  }

  post(message: RaftMessage): void {
    if (!this.lose(message)) this.replicas.get(nodeIdOf(message.to))?.inbox.push(message)
  }

  /** Passes every message in the inbox of `node` to its Raft instance. Returns the number of messages. */
  deliver(node: number): number {
    const messages = this.at(node).inbox.splice(0)
    for (const message of messages) this.raft(node).step(message)
    return messages.length
  }

  /**
   * Processes every pending `RaftReady` of `nodes` and returns the messages sent. The messages stay undelivered in the
   * inboxes.
   */
  work(...nodes: number[]): RaftMessage[] {
    const sent: RaftMessage[] = []
    for (const node of nodes)
      for (let ready = this.process(node); ready !== null; ready = this.process(node)) sent.push(...ready.messages)
    return sent
  }

  /** Processes and delivers messages until all of `nodes` are idle. */
  settle(nodes: readonly number[] = [...this.replicas.keys()]): void {
    for (let round = 0; round < 1000; round++) {
      let busy = false
      for (const node of nodes) while (this.process(node) !== null) busy = true
      for (const node of nodes) if (this.deliver(node) > 0) busy = true
      if (!busy) return
    }
    throw new Error('does not settle')
  }

  tick(node: number, ticks = 1): void {
    for (let i = 0; i < ticks; i++) this.raft(node).tick()
  }

  /** Advances `nodes` by `ticks` ticks and delivers all messages after each tick. */
  pass(ticks: number, nodes: readonly number[] = [...this.replicas.keys()]): void {
    for (let i = 0; i < ticks; i++) {
      for (const node of nodes) this.tick(node)
      this.settle(nodes)
    }
  }

  /** Makes `node` campaign, runs the cluster until it is idle, and asserts that `node` is the leader. */
  elect(node: number): void {
    this.raft(node).campaign()
    this.settle()
    assert(this.raft(node).role === 'leader', 'it was not elected')
  }

  propose(node: number, text = 'x', count = 1): number {
    const proposed = this.raft(node).propose(new TextEncoder().encode(text), count)
    assert(proposed.kind === 'proposed', () => `refused: ${proposed.kind}`)
    return proposed.index
  }

  /** Partitions `nodes` from the rest of the cluster. */
  isolate(...nodes: number[]): void {
    this.lose = (message) => nodes.includes(nodeIdOf(message.from)) !== nodes.includes(nodeIdOf(message.to))
  }

  heal(): void {
    this.lose = () => false
  }
}
