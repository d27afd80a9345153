// What brokers ask coordinators on other brokers. A command travels as JSON, in the payload of an item whose head has its kind, and is read
// here, strictly: a peer that sends what this version does not know loses its lane.
//
// A command says by itself which coordinator it is for, so the broker that takes it finds it as for its own clients, and replies
// `not-coordinator` when the lead has moved. Names and numbers that clients gave are judged by the coordinator.

import { assert, isTopicId } from '../base/index.ts'
import type { CoordinatorRefusal, NotCoordinator } from '../contracts/index.ts'
import { type Checks, storedValue, UnreadableRecord } from '../machine/index.ts'
import { PeerMessageRefused } from '../ports/index.ts'
import { type CommandReply, messageChecks, type PlacePeers, type Shape } from '../remote/index.ts'

/** A coordinator that loads keeps its callers waiting, and then answers later than this. */
const ANSWER_MS = 15_000

export interface PeerCommand {
  readonly kind: string
  /** How long the coordinator may wait before it replies. Extends the timeout of the request. */
  readonly waitMs?: number
}

/** Field checks by reply kind. */
export type ReplyChecks<Reply extends CommandReply> = { readonly [Kind in Reply['kind']]?: Shape }

/** The commands and replies that the coordinators of one feature exchange with other brokers. */
export interface PeerProtocol<Command extends PeerCommand> {
  /** Field checks by command kind. A command with any other field is malformed. */
  readonly commands: { readonly [Kind in Command['kind']]: Checks }
  /** Excludes `CoordinatorRefusal`, which every coordinator may return. */
  readonly replies: ReplyChecks<CommandReply>
  /** Converts a command to the form that is sent, if the two differ. */
  normalize?(command: Command): Command
}

/** Asks a coordinator that is on another broker, once. */
export type AskOther<Commands extends PeerCommand, Replies extends Record<Commands['kind'], CommandReply>> = <
  Command extends Commands,
>(
  elsewhere: NotCoordinator,
  command: Command,
) => Promise<Replies[Command['kind']]>

/** What other brokers may ask. What is coordinated elsewhere is refused, and not passed on. */
type AskHere<Command extends PeerCommand> = (command: Command) => Promise<CommandReply>

const { isCount, isPartition, isText, nullable, shaped } = messageChecks

const COORDINATOR_REFUSALS: { readonly [Kind in CoordinatorRefusal['kind']]: Shape } = {
  'coordinator-loading': {},
  'not-coordinator': { leader: nullable(shaped({ nodeId: isCount, address: isText })) },
  'coordinator-offline': { topic: isText, partition: isPartition, why: isText },
  closing: {},
  'no-space': {},
  undecidable: { why: isText },
  'unknown-outcome': {},
}

const encoder = new TextEncoder()

export function isTopicField(value: unknown): boolean {
  return typeof value === 'string' && isTopicId(value)
}

/** The registry of the commands that a broker sends and handles. Each feature registers its protocol at startup. */
export class PeerCommands {
  readonly #peers: PlacePeers
  readonly #handlers = new Map<string, { readonly checks: Checks; readonly handle: AskHere<never> }>()

  constructor(peers: PlacePeers) {
    this.#peers = peers
    peers.acceptReplies(COORDINATOR_REFUSALS)
  }

  /** Routes the incoming commands of `protocol` to `handle`. Returns the function that sends them to another broker. */
  register<Commands extends PeerCommand, Replies extends Record<Commands['kind'], CommandReply>>(
    protocol: PeerProtocol<Commands>,
    handle: AskHere<NoInfer<Commands>>,
  ): AskOther<Commands, Replies> {
    for (const [kind, checks] of Object.entries<Checks>(protocol.commands)) {
      assert(!this.#handlers.has(kind), `the command ${kind} is registered twice`)
      this.#handlers.set(kind, { checks, handle })
    }
    this.#peers.acceptReplies(protocol.replies as Record<string, Shape>)
    return async <Command extends Commands>(elsewhere: NotCoordinator, command: Command) =>
      (await this.#send(elsewhere, protocol.normalize?.(command) ?? command)) as Replies[Command['kind']]
  }

  /** Decodes a command and returns a function that runs its handler. Throws `PeerMessageRefused` if it is malformed. */
  decode(kind: string, bytes: Uint8Array): () => Promise<CommandReply> {
    const handler = this.#handlers.get(kind)
    if (handler === undefined) throw new PeerMessageRefused(`unknown coordinator command ${JSON.stringify(kind)}`)
    try {
      const command = { kind, ...storedValue(kind, bytes, handler.checks) }
      return () => handler.handle(command as never)
    } catch (error) {
      if (error instanceof UnreadableRecord) throw new PeerMessageRefused(error.message)
      throw error
    }
  }

  /** Without an answer the outcome is unknown: who needs it done asks again, the broker that coordinates by then. */
  async #send(elsewhere: NotCoordinator, { kind, ...fields }: PeerCommand): Promise<CommandReply> {
    const to = elsewhere.leader?.nodeId
    if (to === undefined || !this.#peers.isUp(to)) return elsewhere
    const bytes = encoder.encode(JSON.stringify(fields))
    const answerMs = ANSWER_MS + (fields.waitMs ?? 0)
    const answer = await this.#peers.answer(to, answerMs, (id) => ({ kind: 'command', id, command: kind }), bytes)
    return answer?.kind === 'reply' ? answer.reply : { kind: 'unknown-outcome' }
  }
}
