// Forwards cluster commands from any broker to the controller. A command is retried only if it certainly was not
// decided: it was refused, or it could not be sent. A command that was sent but got no response may have taken effect,
// so it returns `unknown-outcome`. A reply is returned once the local image includes its effect.
//
// Request ids are local to the sending process. forward-codec.ts encodes the messages.

import type { Answer, Command, QuorumCommand, QuorumReply, Reply, UpgradeCluster, UpgradeReply } from './commands.ts'
import type {
  AccessCommand,
  AccessReply,
  BrokerCommand,
  BrokerReply,
  OperatorCommand,
  OperatorReply,
  TopicCommand,
  TopicReply,
} from '../cluster/index.ts'
import { type Peer, type PeerListener, PeerMessageRefused, type Peers, type Random } from '../ports/index.ts'
import { forwardMessages } from './forward-codec.ts'
import type { Metadata, MetadataRefusal } from './metadata.ts'
import type { Timers } from '../timers/index.ts'
import type { Failures } from './failures.ts'
import type { FeatureLevels } from './feature-levels.ts'
import type { Quorum } from './voters.ts'

export interface ForwardingWorld {
  readonly nodeId: number
  readonly peers: Peers
  readonly timers: Timers
  readonly random: Random
  readonly metadata: Pick<Metadata, 'controller' | 'onController' | 'decide' | 'holds' | 'reached'>
  readonly quorum: Pick<Quorum, 'decide' | 'voters'>
  readonly levels: Pick<FeatureLevels, 'decide' | 'heard'>
  readonly failures: Pick<Failures, 'look' | 'defersRegistration'>
}

/** Maximum time that a command waits for a controller to be elected. */
const CONTROLLER_MS = 5_000
const ANSWER_MS = 10_000
const AGAIN_MS = 50
/** Maximum time to wait for the local image to include a decided command. */
const REACHED_MS = 2_000

const NOBODY_THERE = { kind: 'refused', why: 'not-controller' } as const

/**
 * The refusal to remove a broker that is a voter. It would still count towards every majority, so its vote must be
 * removed first.
 */
const brokerVotes = (nodeId: number): Answer => ({
  kind: 'decided',
  reply: { kind: 'operation-refused', why: 'broker-votes', nodeIds: [nodeId], partitions: [] },
  end: 0,
})

/** Commands that need read-your-writes consistency: the local image must include their effect before they succeed. */
const IS_READ_AFTER: Partial<Record<Command['kind'], true>> = {
  'create-topic': true,
  'restore-topic': true,
  'create-internal-topic': true,
  'alter-topic': true,
  'delete-topic': true,
  'add-partitions': true,
  'retire-partition': true,
  'reassign-partition': true,
  'move-leader': true,
  'recover-partition': true,
  'balance-leaders': true,
  'balance-replicas': true,
  'leave-leads': true,
  'drain-broker': true,
  'forget-broker': true,
  'create-key': true,
  'alter-key': true,
  'rotate-key': true,
  'remove-key': true,
  'set-access': true,
  look: true,
}

interface Asked {
  readonly to: number
  settle(answer: Answer): void
}

export class Forwarding implements PeerListener {
  readonly #world: ForwardingWorld
  readonly #asked = new Map<number, Asked>()
  /** The brokers with an open link to this one. */
  readonly #connected = new Set<number>()
  readonly #sleeping = new Set<() => void>()
  /** Starts at a random value, so that a late response to the previous process does not match a new request. */
  #nextId: number
  #isClosed = false

  constructor(world: ForwardingWorld) {
    this.#world = world
    this.#nextId = world.random.u32()
    world.peers.listen('forward', this)
    world.metadata.onController((nodeId) => this.#settle(({ to }) => to !== nodeId))
  }

  submit(command: TopicCommand): Promise<TopicReply | MetadataRefusal>
  submit(command: BrokerCommand): Promise<BrokerReply | MetadataRefusal>
  submit(command: QuorumCommand): Promise<QuorumReply | MetadataRefusal>
  submit(command: OperatorCommand): Promise<OperatorReply | MetadataRefusal>
  submit(command: AccessCommand): Promise<AccessReply | MetadataRefusal>
  submit(command: UpgradeCluster): Promise<UpgradeReply | MetadataRefusal>
  async submit(command: Command): Promise<Reply | MetadataRefusal> {
    const { timers } = this.#world
    if (this.#isClosed) return { kind: 'closing' }
    const deadlineMs = timers.nowMs() + CONTROLLER_MS
    for (;;) {
      const answer = await this.#attempt(command)
      switch (answer.kind) {
        case 'decided':
          return (await this.#isReached(command, answer.end)) ? answer.reply : { kind: 'unknown-outcome' }
        case 'unknown-outcome':
          return answer
        case 'refused':
          if (this.#isClosed || answer.why === 'closing') return { kind: 'closing' }
          if (answer.why === 'no-space') return { kind: 'no-space' }
          if (timers.nowMs() >= deadlineMs) return { kind: 'no-controller' }
          await this.#within(AGAIN_MS, new Promise<never>(() => {}))
      }
    }
  }

  /** Completes all in-flight requests and rejects new ones. */
  close(): void {
    this.#isClosed = true
    this.#settle(() => true)
    for (const wake of this.#sleeping) wake()
  }

  onMessage(from: Peer, bytes: Uint8Array): void | Promise<void> {
    const decoded = forwardMessages.decode(bytes)
    if (decoded.kind === 'malformed') throw new PeerMessageRefused(decoded.why)
    // Ignore a kind from a newer version. The sender times out and reports an unknown outcome.
    if (decoded.kind === 'unknown') return
    const { message } = decoded
    if ('command' in message) return this.#serve(from, message.id, commandFrom(from, message.command))
    if (this.#asked.get(message.id)?.to === from.nodeId) this.#asked.get(message.id)?.settle(message.answer)
  }

  onUp({ nodeId }: Peer): void {
    this.#connected.add(nodeId)
  }

  onDown({ nodeId }: Peer): void {
    this.#connected.delete(nodeId)
    this.#settle(({ to }) => to === nodeId)
    this.#world.failures.look(nodeId)
  }

  /**
   * Completes the matching requests with `unknown-outcome`. They may have been decided, but a response is no longer
   * expected.
   */
  #settle(of: (asked: Asked) => boolean): void {
    for (const asked of [...this.#asked.values()]) if (of(asked)) asked.settle({ kind: 'unknown-outcome' })
  }

  /**
   * Waits for the local image to reach `end`. Returns false if it lags too far for the client to read its own write.
   */
  async #isReached(command: Command, end: number): Promise<boolean> {
    const reached = this.#world.metadata.reached(end).then(() => true)
    const isThere = (await this.#within(REACHED_MS, reached)) === true
    // An updated image is enough. Opening the files of many partitions takes longer, and requests to them wait for it.
    if (isThere || this.#world.metadata.holds(end)) return true
    // A stopping broker serves no more reads, so in-flight commands can return their result.
    return this.#isClosed || IS_READ_AFTER[command.kind] !== true
  }

  async #attempt(command: Command): Promise<Answer> {
    const to = this.#world.metadata.controller
    if (to === null) return NOBODY_THERE
    return to === this.#world.nodeId ? this.#decide(command) : this.#ask(to, command)
  }

  async #decide(command: Command): Promise<Answer> {
    const { metadata, quorum, levels, failures } = this.#world
    if (command.kind === 'register-broker' && failures.defersRegistration(command, this.#connected)) return NOBODY_THERE
    if (command.kind === 'add-voter' || command.kind === 'remove-voter') return quorum.decide(command)
    if (command.kind === 'upgrade-cluster') return levels.decide(command)
    if (command.kind === 'forget-broker' && quorum.voters.includes(command.nodeId)) return brokerVotes(command.nodeId)
    const answer = await metadata.decide(command)
    if (answer.kind === 'decided') levels.heard(command, answer.reply)
    return answer
  }

  async #ask(to: number, command: Command): Promise<Answer> {
    const id = this.#nextId++
    const answered = new Promise<Answer>((resolve) => this.#asked.set(id, { to, settle: resolve }))
    const isSent = this.#world.peers.send(to, 'control', 'forward', [forwardMessages.encode({ id, command })])
    const answer = isSent ? await this.#within(ANSWER_MS, answered) : NOBODY_THERE
    this.#asked.delete(id)
    return answer ?? { kind: 'unknown-outcome' }
  }

  async #serve(from: Peer, id: number, command: Command): Promise<void> {
    const answer: Answer = this.#isClosed ? { kind: 'refused', why: 'closing' } : await this.#decide(command)
    // If this send fails, the requester reports an unknown outcome.
    this.#world.peers.send(from.nodeId, 'control', 'forward', [forwardMessages.encode({ id, answer })])
  }

  /** Awaits `promise`. Returns null after `ms`, or if the forwarder is closed. */
  async #within<Value>(ms: number, promise: Promise<Value>): Promise<Value | null> {
    const { timers } = this.#world
    if (this.#isClosed) return null
    let wake!: () => void
    const late = new Promise<null>((resolve) => (wake = () => resolve(null)))
    this.#sleeping.add(wake)
    const timer = timers.at(timers.nowMs() + ms, { expire: wake })
    const value = await Promise.race([promise, late])
    timers.cancel(timer)
    this.#sleeping.delete(wake)
    return value
  }
}

/**
 * Rejects a command that a peer sends on behalf of another broker or data folder. Clears `isCaughtUp` in a
 * registration, because only the controller can claim it.
 */
function commandFrom(from: Peer, command: Command): Command {
  const { kind } = command
  if (kind !== 'register-broker' && kind !== 'broker-heartbeat' && kind !== 'alter-partition' && kind !== 'leave-leads')
    return command
  if (command.nodeId !== from.nodeId)
    throw new PeerMessageRefused(`broker ${from.nodeId} sent a command on behalf of another broker`)
  if (kind !== 'register-broker') return command
  if (command.directoryId !== from.directoryId)
    throw new PeerMessageRefused('the broker tried to register a data directory other than its own')
  return { ...command, isCaughtUp: false }
}
