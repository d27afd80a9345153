// Runs the commands that other brokers send to local coordinators, within a memory limit.

import { limits } from '../../foundation/base/index.ts'
import type {
  PeerCoordinatorCommandRequest,
  PeerDataTransport,
  CoordinatorCommandReply,
} from '../../data/forwarding/index.ts'
import type { PeerCommandRegistry } from './peer-command-registry.ts'
import type { CoordinatorRefusal } from '../../data/contracts/index.ts'

/** The fields of an error reply that can quote a client's input or an exception. The receiver limits their length. */
const TEXT_FIELDS = ['why', 'detail', 'member'] as const
const TEXT_CHARS_MAX = 1_000

export interface RemoteCommandHandlerContext {
  readonly peers: PeerDataTransport
  readonly commands: PeerCommandRegistry
  readonly onFailure: (error: unknown) => void
}

/** Runs coordinator commands from other brokers and tracks the memory that they use. */
export class RemoteCommandHandler {
  readonly #context: RemoteCommandHandlerContext
  #usedBytes = 0

  constructor(context: RemoteCommandHandlerContext) {
    this.#context = context
  }

  get usedBytes(): number {
    return this.#usedBytes
  }

  handleCommand(from: number, { id, command: kind }: PeerCoordinatorCommandRequest, bytes: Uint8Array): void {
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

  async #replyTo(run: () => Promise<CoordinatorCommandReply>): Promise<CoordinatorCommandReply> {
    let reply: CoordinatorCommandReply & Partial<Record<(typeof TEXT_FIELDS)[number], unknown>> = await run()
    for (const field of TEXT_FIELDS) {
      const text = reply[field]
      if (typeof text === 'string') reply = { ...reply, [field]: text.slice(0, TEXT_CHARS_MAX) }
    }
    return reply
  }
}
