// Commands on the cluster, passed on to the controller by whichever broker they came to. A command is sent again only when it
// provably was not decided: the controller said that it is none, or nobody was there to send it to. What was sent and not answered
// may have been done: `unknown-outcome`. An answer is given when this broker's own image holds it.
//
// Ids are of the process that asks. forward-codec.ts reads and writes the messages.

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

/** An election takes its time; a client waits no longer than this for one. */
const CONTROLLER_MS = 5_000
const ANSWER_MS = 10_000
const AGAIN_MS = 50
/** How long an answer waits for this broker to have heard of it. */
const REACHED_MS = 2_000

const NOBODY_THERE = { kind: 'refused', why: 'not-controller' } as const

/** A voter that is forgotten would still count for every majority: its vote is taken first. */
const brokerVotes = (nodeId: number): Answer => ({
  kind: 'decided',
  reply: { kind: 'operation-refused', why: 'broker-votes', nodeIds: [nodeId], partitions: [] },
  end: 0,
})

/** Commands whose answer a client may follow up with a read here: this broker's own image must hold it first. */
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
  /** Begins anywhere: what is still answered to a process before this one is nobody's. */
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

  /** What is under way is answered. */
  close(): void {
    this.#isClosed = true
    this.#settle(() => true)
    for (const wake of this.#sleeping) wake()
  }

  onMessage(from: Peer, bytes: Uint8Array): void | Promise<void> {
    const decoded = forwardMessages.decode(bytes)
    if (decoded.kind === 'malformed') throw new PeerMessageRefused(decoded.why)
    // Another version may ask what this one does not know: it hears nothing, and takes the outcome for unknown.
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

  /** Those asked may have decided, and will hardly say so any more. */
  #settle(of: (asked: Asked) => boolean): void {
    for (const asked of [...this.#asked.values()]) if (of(asked)) asked.settle({ kind: 'unknown-outcome' })
  }

  /** False: this broker is too far behind for a client to see here what was decided. */
  async #isReached(command: Command, end: number): Promise<boolean> {
    const reached = this.#world.metadata.reached(end).then(() => true)
    const isThere = (await this.#within(REACHED_MS, reached)) === true
    // An image that holds it is enough: opening the files of a thousand partitions takes longer, and requests for them wait.
    if (isThere || this.#world.metadata.holds(end)) return true
    // One that stops is read from no more: those under way are told what was decided.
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
    // Who asked and hears nothing takes the outcome for unknown.
    this.#world.peers.send(from.nodeId, 'control', 'forward', [forwardMessages.encode({ id, answer })])
  }

  /** Null: it took longer, or this is closed. */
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

/** A broker speaks for itself alone, and only the controller knows of itself that it has all metadata. */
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
