// Raises a cluster to the oldest level at which this version serves. No broker opens a partition before that.
//
// The raise is the whole migration: it is one metadata record, and the data of every lower level can be read after it.
//
// - A controller of this version decides nothing else until every connected broker has reported support for the level.
//   Stopped brokers do not block it. They are rejected if they return with a version that is too old.
// - A broker under a controller of the previous release registers, asks for the raise, and waits. That controller needs
//   a report from every registered broker.
// - A broker refuses to start if a running broker lacks support for the level, or if its own settings conflict with the
//   metadata. It has then changed nothing that its former version cannot read.

import type { EventLogger } from '../../foundation/ports/index.ts'
import { isBelowOldestLevel, OLDEST_FEATURE_LEVEL, OLDEST_PEER_VERSION } from '../metadata/index.ts'
import type {
  ControllerCommand,
  ControllerResponse,
  FeatureLevelUpgradeReply,
  UpgradeFeatureLevelCommand,
} from './commands.ts'
import type { FeatureLevelManager } from './feature-levels.ts'
import type { MetadataRefusal, MetadataService } from './metadata.ts'

export interface OldestLevelRaiserDeps {
  readonly nodeId: number
  readonly metadata: Pick<MetadataService, 'image' | 'isImageOfCurrentTerm'>
  readonly levels: Pick<FeatureLevelManager, 'decide'>
  readonly events: EventLogger
  /** Returns the reason why this start will be refused for its settings, or null. */
  findStartRefusal(): string | null
  /** Sends a command to the controller. */
  submit(command: UpgradeFeatureLevelCommand): Promise<FeatureLevelUpgradeReply | MetadataRefusal>
}

const RAISE: UpgradeFeatureLevelCommand = { kind: 'upgrade-cluster', level: OLDEST_FEATURE_LEVEL, isDryRun: false }
const NOT_YET: ControllerResponse = { kind: 'refused', why: 'busy' }

export class OldestLevelRaiser {
  readonly #deps: OldestLevelRaiserDeps
  /** The level that each broker is known to support, by node id. It is filled only while the cluster is too low. */
  readonly #supported = new Map<number, number>()
  /** The brokers that the latest log line has named as blocking the raise. */
  #loggedBlockers = ''
  #settingsRefusal: string | null = null

  constructor(deps: OldestLevelRaiserDeps) {
    this.#deps = deps
  }

  /** The reason why this broker must not start, or null if nothing that is known prevents the raise. */
  get startupRefusal(): string | null {
    if (this.#settingsRefusal !== null) return this.#settingsRefusal
    const outdated = this.#supported.entries().find(([, level]) => level < OLDEST_FEATURE_LEVEL)
    if (outdated === undefined || !isBelowOldestLevel(this.#deps.metadata.image)) return null
    return (
      `broker ${outdated[0]} runs a version before ${OLDEST_PEER_VERSION}, which cannot be in one cluster with this ` +
      `version. Upgrade each broker to ${OLDEST_PEER_VERSION} first, or stop all brokers and start them with this ` +
      "version. This broker's former version can still use the data directory. If this broker is new to the cluster, " +
      `remove its registration with \`naru cluster forget ${this.#deps.nodeId}\`.`
    )
  }

  /** Runs before the controller decides `command`. Returns null if the cluster is raised, and otherwise a refusal. */
  async raiseAsController(
    command: ControllerCommand,
    connected: ReadonlySet<number>,
  ): Promise<ControllerResponse | null> {
    const { metadata, levels } = this.#deps
    // Until its first commit, a new controller's image may lack brokers, or the raise itself.
    if (!metadata.isImageOfCurrentTerm) return NOT_YET
    if (command.kind === 'register-broker' || command.kind === 'broker-heartbeat')
      this.#supported.set(command.nodeId, command.featureLevel ?? 0)
    const blocks = (nodeId: number): boolean =>
      metadata.image.broker(nodeId) !== null && (this.#supported.get(nodeId) ?? 0) < OLDEST_FEATURE_LEVEL
    if (connected.values().some(blocks) || this.#isRefusedForSettings()) return NOT_YET
    const response = await levels.decide(RAISE)
    if (response.kind === 'refused') return response
    return isBelowOldestLevel(metadata.image) ? NOT_YET : null
  }

  /** Runs once this broker is registered. Asks the controller for the raise, and returns whether the broker may serve. */
  async raiseAsMember(): Promise<boolean> {
    const { metadata, events } = this.#deps
    if (!isBelowOldestLevel(metadata.image)) return true
    if (this.#isRefusedForSettings()) return false
    const reply = await this.#deps.submit(RAISE)
    const unable = reply.kind === 'level-refused' ? reply.unable : []
    for (const { nodeId, level } of unable) if (level !== null) this.#supported.set(nodeId, level)
    const brokers = unable.flatMap(({ nodeId, level }) => (level === null ? [nodeId] : [])).join()
    if (brokers !== '' && brokers !== this.#loggedBlockers) {
      const remedy = `start these brokers, or start this one with version ${OLDEST_PEER_VERSION} again and remove or replace them`
      events.warn('waiting-for-brokers', { brokers, featureLevel: metadata.image.featureLevel, remedy })
    }
    this.#loggedBlockers = brokers
    return !isBelowOldestLevel(metadata.image)
  }

  #isRefusedForSettings(): boolean {
    this.#settingsRefusal = this.#deps.findStartRefusal()
    return this.#settingsRefusal !== null
  }
}
