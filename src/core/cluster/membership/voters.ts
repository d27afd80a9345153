// Changes the voters of the metadata quorum one at a time, either on an operator's command or automatically according
// to voter-placement.ts. The controller does not undo an operator's change, but tracks those changes only in memory.

import type { ControllerResponse, QuorumCommand, VoterChangeRefusalReason } from './commands.ts'
import type { ClusterImage } from '../metadata/index.ts'
import type { EventLogger } from '../../foundation/ports/index.ts'
import { nodeIdOf, type ReplicaId, replicaIdOf } from '../raft/index.ts'
import type { MetadataService } from './metadata.ts'
import type { Timers } from '../../foundation/timers/index.ts'
import { nextVoterChange, targetVoterCount, type VoterChange } from './voter-placement.ts'

/** Maximum time to wait for a voter change to commit. It takes one round trip unless a required voter is down. */
const COMMIT_TIMEOUT_MS = 5_000
/** The smallest quorum that survives the loss of a voter. */
export const FAULT_TOLERANT_VOTERS_MIN = 3

export class VoterManager {
  readonly #metadata: MetadataService
  readonly #timers: Timers
  readonly #events: EventLogger
  #isGrowing = false
  #hasBeenFaultTolerant = false
  /**
   * Maps each broker that an operator removed from the voters to its broker epoch at the time of removal. The
   * controller does not add such a broker back automatically until the broker restarts.
   */
  readonly #dismissed = new Map<number, number>()
  /**
   * The number of brokers at the time when an operator last added a voter. No voter is moved or removed automatically
   * until the number of brokers changes.
   */
  #brokerCountAtManualAdd: number | null = null

  constructor(metadata: MetadataService, timers: Timers, events: EventLogger) {
    this.#metadata = metadata
    this.#timers = timers
    this.#events = events
  }

  get voters(): readonly number[] {
    return (this.#metadata.quorum.raft?.voters ?? []).map(nodeIdOf)
  }

  /** Whether the quorum has had enough voters to survive the loss of one, at this or an earlier call. */
  hasBeenFaultTolerant(): boolean {
    return (this.#hasBeenFaultTolerant ||= this.voters.length >= FAULT_TOLERANT_VOTERS_MIN)
  }

  /** Executes an operator's command. */
  decide(command: QuorumCommand): Promise<ControllerResponse> {
    const { kind, nodeId } = command
    const { image } = this.#metadata
    return this.#change(command, () => {
      if (kind === 'remove-voter') this.#dismissed.set(nodeId, image.broker(nodeId)?.brokerEpoch ?? 0)
      else this.#dismissed.delete(nodeId)
      if (kind === 'add-voter') this.#brokerCountAtManualAdd = [...image.brokers()].length
    })
  }

  async #change({ kind, nodeId }: VoterChange, onProposed: () => void): Promise<ControllerResponse> {
    const { image, quorum } = this.#metadata
    const refused = (why: VoterChangeRefusalReason): ControllerResponse => ({
      kind: 'decided',
      reply: { kind: 'voters-refused', nodeId, why },
      end: 0,
    })
    const replica = kind === 'add-voter' ? replicaOf(image, nodeId) : this.#voterOf(nodeId)
    if (replica === null) return refused(kind === 'add-voter' ? 'unknown-broker' : 'not-a-voter')
    const change = { kind: kind === 'add-voter' ? 'add' : 'remove', replica } as const
    const removesSelf = change.kind === 'remove' && replica === quorum.raft?.id
    const changed = removesSelf
      ? await this.#metadata.resign(() => quorum.changeMembership(change))
      : quorum.changeMembership(change)
    switch (changed.kind) {
      case 'proposed': {
        onProposed()
        const end = changed.index + 1
        const committed = this.#metadata.reached(end).then(() => true)
        if ((await this.#timers.within(COMMIT_TIMEOUT_MS, committed)) === null) return { kind: 'unknown-outcome' }
        this.#events.info('voters-changed', { nodeId, change: kind })
        return { kind: 'decided', reply: { kind: 'voters', voters: this.voters }, end }
      }
      case 'not-leader':
      case 'not-ready':
      case 'transferring':
        return { kind: 'refused', why: 'not-controller' }
      default:
        return refused(changed.kind)
    }
  }

  /**
   * Moves the voters towards their target placement. Called periodically, and does nothing unless this broker is the
   * controller.
   */
  async grow(): Promise<void> {
    // Record the fact even if nobody asks for it before the quorum shrinks again.
    this.hasBeenFaultTolerant()
    if (this.#isGrowing) return
    this.#isGrowing = true
    try {
      // Apply consecutive voter changes without a pause, to minimize the time during which the number of voters is
      // even.
      for (let change = this.#nextChange(); change !== null; change = this.#nextChange()) {
        const response = await this.#change(change, () => {})
        if (response.kind !== 'decided' || response.reply.kind !== 'voters') return
      }
    } finally {
      this.#isGrowing = false
    }
  }

  #nextChange(): VoterChange | null {
    const { isController, image } = this.#metadata
    if (!isController) return null
    const brokers = [...image.brokers()]
    const dismissed = brokers.filter(({ nodeId, brokerEpoch }) => this.#dismissed.get(nodeId) === brokerEpoch)
    const change = nextVoterChange(this.voters, brokers, new Set(dismissed.map(({ nodeId }) => nodeId)))
    const isPinned = this.#brokerCountAtManualAdd === brokers.length
    return isPinned && this.voters.length >= targetVoterCount(brokers) ? null : change
  }

  #voterOf(nodeId: number): ReplicaId | null {
    return this.#metadata.quorum.raft?.voters.find((voter) => nodeIdOf(voter) === nodeId) ?? null
  }
}

function replicaOf(image: ClusterImage, nodeId: number): ReplicaId | null {
  const broker = image.broker(nodeId)
  return broker === null ? null : replicaIdOf(nodeId, broker.directoryId)
}
