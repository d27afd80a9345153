// The feature level of the cluster, as brokers and operators deal with it. Every broker says with each heartbeat what it can read; the
// controller remembers that, and raises the level when it is asked to and every registered broker can follow.
//
// What was heard is soft state of the controller: a new one has heard from every live broker within a heartbeat. A broker that is down
// has not been heard, and so holds the level back until it is up again, or is no longer registered.

import type { Answer, UpgradeCluster, UpgradeReply } from './commands.ts'
import {
  type BrokerLevel,
  brokersUnableTo,
  type ClusterCommand,
  type ClusterImage,
  type ClusterReply,
  NEWEST_FEATURE_LEVEL,
} from '../cluster/index.ts'
import type { Events } from '../ports/index.ts'
import type { Metadata } from './metadata.ts'
import type { Timers } from '../timers/index.ts'

/** `lone`: a broker that forms a cluster, or is the only one registered, raises the level at its start; several wait for an operator. */
export type RaisePolicy = 'lone' | 'auto' | 'hold'

/** With `auto`, every registered broker must have been able to read the level for this long. */
const SETTLED_MS = 60 * 60_000

interface Heard extends BrokerLevel {
  readonly sinceMs: number
}

export class FeatureLevels {
  readonly #metadata: Metadata
  readonly #timers: Timers
  readonly #events: Events
  readonly #policy: RaisePolicy
  /** By node id. */
  readonly #heard = new Map<number, Heard>()
  #isRaising = false

  constructor(metadata: Metadata, timers: Timers, events: Events, policy: RaisePolicy) {
    this.#metadata = metadata
    this.#timers = timers
    this.#events = events
    this.#policy = policy
  }

  /** Called on the controller with every command it has decided. */
  heard(command: ClusterCommand, reply: ClusterReply): void {
    if (command.kind === 'register-broker' && reply.kind === 'registered') {
      this.#hear(command.nodeId, reply.brokerEpoch, command.featureLevel ?? 0)
    }
    if (command.kind === 'broker-heartbeat' && reply.kind === 'heard') {
      this.#hear(command.nodeId, command.brokerEpoch, command.featureLevel ?? 0)
    }
  }

  /** On the controller: raises the level, or says what is in the way. A dry run only says. */
  async decide({ level: asked, isDryRun }: UpgradeCluster): Promise<Answer> {
    const { image } = this.#metadata
    const level = asked ?? NEWEST_FEATURE_LEVEL
    const able = [...this.#heard.values()].map(({ nodeId, brokerEpoch, level: known }) => ({
      nodeId,
      brokerEpoch,
      level: known,
    }))
    if (!isDryRun) {
      const answer = await this.#metadata.decide({ kind: 'raise-feature-level', level, able })
      if (answer.kind === 'decided' && answer.reply.kind === 'level-raised' && answer.reply.was !== level) {
        this.#events.info('feature-level-raised', { featureLevel: level, was: answer.reply.was })
      }
      return answer
    }
    const was = image.featureLevel
    const unable = brokersUnableTo(image, level, able)
    const isPossible = level >= was && level <= NEWEST_FEATURE_LEVEL && unable.length === 0
    const reply: UpgradeReply = isPossible
      ? { kind: 'level-raised', level, was }
      : { kind: 'level-refused', level, was, newest: NEWEST_FEATURE_LEVEL, unable }
    return { kind: 'decided', reply, end: 0 }
  }

  /**
   * Whether a broker that has just registered raises the level itself: it forms the cluster, though others may have joined in that
   * moment, or it is the only one, and nobody could be left behind.
   */
  raisesAlone(image: ClusterImage, nodeId: number, forms: boolean): boolean {
    if (this.#policy === 'hold' || image.featureLevel >= NEWEST_FEATURE_LEVEL) return false
    return forms || [...image.brokers()].every((broker) => broker.nodeId === nodeId)
  }

  /** Called now and then. Does nothing but with `auto`, on the controller, when all brokers have been able for long enough. */
  async settle(): Promise<void> {
    const { image, isController } = this.#metadata
    if (this.#policy !== 'auto' || !isController || this.#isRaising) return
    if (image.featureLevel >= NEWEST_FEATURE_LEVEL) return
    const settled = [...this.#heard.values()].filter(({ sinceMs }) => this.#timers.nowMs() - sinceMs >= SETTLED_MS)
    if (brokersUnableTo(image, NEWEST_FEATURE_LEVEL, settled).length > 0) return
    this.#isRaising = true
    try {
      await this.decide({ kind: 'upgrade-cluster', isDryRun: false })
    } finally {
      this.#isRaising = false
    }
  }

  #hear(nodeId: number, brokerEpoch: number, level: number): void {
    const known = this.#heard.get(nodeId)
    const isSame = known !== undefined && known.level === level
    // A restart does not begin the wait of `auto` anew, another executable does.
    this.#heard.set(nodeId, { nodeId, brokerEpoch, level, sinceMs: isSame ? known.sinceMs : this.#timers.nowMs() })
  }
}
