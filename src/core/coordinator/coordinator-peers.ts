// Coordinators on other brokers, as this one asks them, and what others may ask of those here.

import { limits } from '../base/index.ts'
import type { CommandItem, PlacePeers } from '../remote/index.ts'
import type { NotCoordinator } from './coordinator.ts'
import { type CoordinatorCommand, coordinatorCommands, type CoordinatorReply } from './coordinator-commands.ts'

/** A coordinator that loads keeps its callers waiting, and then answers later than this. */
const ANSWER_MS = 15_000
/** What a message takes of a reason in words. */
const WHY_CHARS_MAX = 1_000

/** What other brokers may ask. What is coordinated elsewhere is refused, and not passed on. */
export type AskHere = (command: CoordinatorCommand) => Promise<CoordinatorReply>

/** Asks a coordinator that is on another broker, once. */
export type AskOther = <Command extends CoordinatorCommand>(
  elsewhere: NotCoordinator,
  command: Command,
) => Promise<CoordinatorReply<Command>>

export function askerOf(peers: PlacePeers): AskOther {
  return async <Command extends CoordinatorCommand>(elsewhere: NotCoordinator, command: Command) =>
    (await ask(peers, elsewhere, command)) as CoordinatorReply<Command>
}

/** Without an answer the outcome is unknown: who needs it done asks again, the broker that coordinates by then. */
async function ask(
  peers: PlacePeers,
  elsewhere: NotCoordinator,
  command: CoordinatorCommand,
): Promise<CoordinatorReply> {
  const to = elsewhere.leader?.nodeId
  if (to === undefined || !peers.isUp(to)) return elsewhere
  const bytes = coordinatorCommands.encode(command)
  const answerMs = ANSWER_MS + ('waitMs' in command ? command.waitMs : 0)
  const answer = await peers.answer(to, answerMs, (id) => ({ kind: 'command', id, command: command.kind }), bytes)
  return answer?.kind === 'reply' ? answer.reply : { kind: 'unknown-outcome' }
}

export interface ServedCommandsContext {
  readonly peers: PlacePeers
  readonly coordinators: AskHere
  readonly onFailure: (error: unknown) => void
}

/** The commands of other brokers that are under way here. */
export class ServedCommands {
  readonly #context: ServedCommandsContext
  #usedBytes = 0

  constructor(context: ServedCommandsContext) {
    this.#context = context
  }

  take(from: number, { id, command: kind }: CommandItem, bytes: Uint8Array): void {
    const { peers, onFailure } = this.#context
    const command = coordinatorCommands.decode(kind, bytes)
    const { length } = bytes
    if (this.#usedBytes + length > limits.COMMANDS_SERVED_BYTES_MAX) {
      return peers.send(from, { kind: 'reply', id, reply: { kind: 'coordinator-loading' } })
    }
    this.#usedBytes += length
    void this.#replyTo(command)
      .finally(() => (this.#usedBytes -= length))
      .then((reply) => peers.send(from, { kind: 'reply', id, reply }), onFailure)
  }

  async #replyTo(command: CoordinatorCommand): Promise<CoordinatorReply> {
    const reply = await this.#context.coordinators(command)
    return 'why' in reply ? { ...reply, why: reply.why.slice(0, WHY_CHARS_MAX) } : reply
  }
}
