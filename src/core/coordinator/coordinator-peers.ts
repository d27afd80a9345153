// Runs the commands that other brokers send to local coordinators, within a memory limit.

import { limits } from '../base/index.ts'
import type { CommandItem, PlacePeers, CommandReply } from '../remote/index.ts'
import type { PeerCommands } from './coordinator-commands.ts'
import type { CoordinatorRefusal } from '../contracts/index.ts'

/** Maximum length of the `why` text in a reply. */
const WHY_CHARS_MAX = 1_000

export interface ServedCommandsContext {
  readonly peers: PlacePeers
  readonly commands: PeerCommands
  readonly onFailure: (error: unknown) => void
}

/** Runs coordinator commands from other brokers and tracks the memory that they use. */
export class ServedCommands {
  readonly #context: ServedCommandsContext
  #usedBytes = 0

  constructor(context: ServedCommandsContext) {
    this.#context = context
  }

  take(from: number, { id, command: kind }: CommandItem, bytes: Uint8Array): void {
    const { peers, commands, onFailure } = this.#context
    const run = commands.decode(kind, bytes)
    const { length } = bytes
    if (this.#usedBytes + length > limits.COMMANDS_SERVED_BYTES_MAX) {
      const reply: CoordinatorRefusal = { kind: 'coordinator-loading' }
      return peers.send(from, { kind: 'reply', id, reply })
    }
    this.#usedBytes += length
    void this.#replyTo(run)
      .finally(() => (this.#usedBytes -= length))
      .then((reply) => peers.send(from, { kind: 'reply', id, reply }), onFailure)
  }

  async #replyTo(run: () => Promise<CommandReply>): Promise<CommandReply & { why?: string }> {
    const reply: CommandReply & { why?: string } = await run()
    return reply.why === undefined ? reply : { ...reply, why: reply.why.slice(0, WHY_CHARS_MAX) }
  }
}
