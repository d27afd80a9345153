// Finds broker processes that are dead, faster than by their silence. A link that broke says little by itself; a broker whose address
// then refuses connections, twice, has no process behind it. If it was the controller, the voters elect another at once; any other is
// fenced by the controller. Whoever cannot be asked, or gives no answer, is left to its session (core/cluster). Safety rests on neither:
// terms and epochs fence whoever was taken for dead and was not.
//
// Brokers are fenced so only from feature level 2 on, where another replica can take over.

import { type ClusterCommand, type ClusterImage, RECOVERY_LEVEL, REPLICAS_LEVEL } from '../cluster/index.ts'
import type { Events, Peers } from '../ports/index.ts'
import type { Timers } from '../timers/index.ts'

/** A process that is being started anew on the same address refuses for a moment, too. */
const AGAIN_MS = 100
const REFUSALS = 2
/** A process that was killed may still be let go of by its system while the first are made. */
const PROBES_MAX = 6

export interface FailuresContext {
  readonly nodeId: number
  readonly peers: Pick<Peers, 'isRefused'>
  readonly metadata: {
    readonly image: ClusterImage
    readonly isController: boolean
    readonly controller: number | null
    /** The broker that decides is dead, as far as this one can tell. */
    controllerGone(nodeId: number): void
    decide(command: ClusterCommand): Promise<unknown>
  }
  readonly timers: Timers
  readonly events: Events
}

export class Failures {
  readonly #context: FailuresContext
  readonly #asking = new Set<number>()

  constructor(context: FailuresContext) {
    this.#context = context
  }

  /** This broker has just become the controller: links that broke before that were told to another. */
  lookAtAll(): void {
    for (const { nodeId } of this.#context.metadata.image.liveBrokers()) this.look(nodeId)
  }

  /** A link to the broker broke. Does nothing unless one of the two is the controller. */
  look(nodeId: number): void {
    if (nodeId === this.#context.nodeId || this.#asking.has(nodeId) || !this.#concerns(nodeId)) return
    this.#asking.add(nodeId)
    void this.#findOut(nodeId).finally(() => this.#asking.delete(nodeId))
  }

  /**
   * Returns true if the controller should fence an unreachable broker before it registers this restarted one, which then
   * retries. The last replicas to leave an ISR form the ELR, and after a crash a leader waits for another member of the
   * ELR. So if all brokers crashed and only some return, the absent ones must leave first. The delay is at most a session.
   */
  defersRegistration(
    { nodeId, incarnationId }: { readonly nodeId: number; readonly incarnationId: string },
    connected: ReadonlySet<number>,
  ): boolean {
    const { metadata, nodeId: ownId } = this.#context
    const { image } = metadata
    const known = image.broker(nodeId)
    if (image.featureLevel < RECOVERY_LEVEL || known === null) return false
    if (known.isFenced || known.incarnationId === incarnationId) return false
    const isAbsent = (id: number): boolean => id !== nodeId && id !== ownId && !connected.has(id)
    if (![...image.liveBrokers()].some((broker) => isAbsent(broker.nodeId))) return false
    // Extends the session of the previous incarnation, which would otherwise expire together with the absent broker's.
    const { brokerEpoch } = known
    void metadata.decide({ kind: 'broker-heartbeat', nodeId, brokerEpoch, isCaughtUp: false, isStopping: false })
    return true
  }

  #concerns(nodeId: number): boolean {
    const { metadata } = this.#context
    if (metadata.controller === nodeId) return true
    const { image } = metadata
    return metadata.isController && image.featureLevel >= REPLICAS_LEVEL && image.broker(nodeId)?.isFenced === false
  }

  async #findOut(nodeId: number): Promise<void> {
    const { metadata, events } = this.#context
    const broker = metadata.image.broker(nodeId)
    if (!(await this.#isDead(nodeId)) || !this.#concerns(nodeId)) return
    events.warn('broker-dead', { nodeId, why: 'connections to the broker are refused' })
    if (metadata.controller === nodeId) return metadata.controllerGone(nodeId)
    // Names the start that was seen: another one since is not meant.
    if (broker !== null) await metadata.decide({ kind: 'fence-broker', nodeId, brokerEpoch: broker.brokerEpoch })
  }

  /** So many refusals, one after the other. */
  async #isDead(nodeId: number): Promise<boolean> {
    let refusals = 0
    for (let probes = 0; probes < PROBES_MAX; probes++) {
      refusals = (await this.#context.peers.isRefused(nodeId)) ? refusals + 1 : 0
      if (refusals === REFUSALS) return true
      await this.#wait()
    }
    return false
  }

  #wait(): Promise<void> {
    const { timers } = this.#context
    return new Promise((resolve) => timers.at(timers.nowMs() + AGAIN_MS, { expire: () => resolve() }))
  }
}
