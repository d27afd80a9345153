// Sends metadata requests and checks the responses. Each response reveals its position in the total order of decisions,
// so a stale response is detectable:
//
// - Allocate: a producer id is never allocated twice.
// - Register: a new broker epoch is higher than every epoch that the broker received earlier.
// - Heartbeat (writes nothing): it must be rejected if a newer epoch was granted before the request began.

import {
  NEWEST_FEATURE_LEVEL,
  type BrokerCommand,
  type TopicCommand,
} from '../../../src/core/cluster/metadata/index.ts'
import type { ControllerCommandResult } from '../../../src/core/cluster/membership/metadata.ts'
import { SimRandom } from '../random.ts'
import type { SimWorld } from '../world.ts'
import type { SimQuorumNode } from './sim-node.ts'
import type { QuorumSwarmConfig } from './swarm.ts'

const BROKER_COUNT = 3
const FIRST_BROKER_ID = 900
const REQUEST_TIMEOUT_MS = 3_000

interface BrokerEpochHistory {
  /** The highest epoch granted to the broker. `given` lists all granted epochs. */
  epoch: number
  readonly given: number[]
  /** Number of registrations that are pending or have an unknown outcome. Any of them may still take effect. */
  unsettled: number
}

export interface QuorumHistoryDeps {
  readonly world: SimWorld
  readonly swarm: QuorumSwarmConfig
  readonly isWary: boolean
  readonly nodes: () => readonly SimQuorumNode[]
  readonly isCut: (nodeId: number) => boolean
  readonly fail: (why: string) => void
}

export class QuorumClientHistory {
  acknowledged = 0
  unknown = 0
  unwritten = 0
  /** All producer ids that have been allocated. */
  readonly idsGiven = new Set<number>()
  readonly #world: QuorumHistoryDeps
  readonly #random: SimRandom
  readonly #brokers = new Map<number, BrokerEpochHistory>()
  #incarnations = 0
  #isActive = true

  constructor(world: QuorumHistoryDeps) {
    this.#world = world
    this.#random = new SimRandom(world.swarm.seed, 'clients')
    for (let client = 0; client < world.swarm.clients; client++) this.#next(client)
  }

  stop(): void {
    this.#isActive = false
  }

  #next(client: number): void {
    this.#world.world.after(this.#random.exponential(this.#world.swarm.thinkMsMean), () => {
      if (this.#isActive) this.#operate(client)
    })
  }

  /**
   * Performs one operation. The first client mostly writes, and the others mostly read. In some seeds the first client
   * avoids partitioned nodes, because a deposed leader with a pending write responds to nothing, which would hide its
   * stale reads.
   */
  #operate(client: number): void {
    const next = (): void => this.#next(client)
    const { isWary, nodes, isCut } = this.#world
    const running = nodes().filter(
      ({ metadata, nodeId }) => metadata !== null && !(client === 0 && isWary && isCut(nodeId)),
    )
    if (running.length === 0) return next()
    const leading = running.filter(({ metadata }) => metadata!.isController)
    const node = this.#random.pick(leading.length > 0 && this.#random.chance(0.9) ? leading : running)
    const nodeId = FIRST_BROKER_ID + this.#random.int(0, BROKER_COUNT - 1)
    const reads = this.#random.chance(client === 0 ? 0.3 : isWary ? 1 : 0.95) && this.#known(nodeId).epoch > 0
    if (reads) this.#heartbeat(node, nodeId, next)
    else if (this.#random.chance(0.5)) this.#register(node, nodeId, next)
    else this.#allocate(node, next)
  }

  /** Submits a command and passes the response to `done`, or null if the request times out with an unknown outcome. */
  #ask(
    node: SimQuorumNode,
    command: TopicCommand | BrokerCommand,
    done: (decided: ControllerCommandResult | null) => void,
    next: () => void,
  ): void {
    let isDone = false
    const finish = (decided: ControllerCommandResult | null): void => {
      if (isDone) return
      isDone = true
      if (decided?.kind === 'decided') this.acknowledged++
      else if (decided?.kind !== 'refused') this.unknown++
      done(decided)
      next()
    }
    this.#world.world.after(REQUEST_TIMEOUT_MS, () => finish(null))
    const { life } = node
    void node.metadata!.decide(command).then((decided) => {
      if (life === node.life) finish(decided)
    })
  }

  #allocate(node: SimQuorumNode, next: () => void): void {
    const done = (decided: ControllerCommandResult | null): void => {
      if (decided?.kind !== 'decided' || decided.reply.kind !== 'producer-ids') return
      const { firstId, count } = decided.reply
      for (let id = firstId; id < firstId + count; id++) {
        if (this.idsGiven.has(id)) this.#world.fail(`id ${id} was allocated twice`)
        this.idsGiven.add(id)
      }
    }
    this.#ask(node, { kind: 'allocate-producer-ids', count: 1 }, done, next)
  }

  #register(node: SimQuorumNode, nodeId: number, next: () => void): void {
    const known = this.#known(nodeId)
    const { epoch } = known
    known.unsettled++
    const command = {
      kind: 'register-broker',
      featureLevel: NEWEST_FEATURE_LEVEL,
      nodeId,
      incarnationId: `i${++this.#incarnations}`,
      directoryId: 'd',
      rack: null,
      address: 'a',
      isCaughtUp: true,
      epochAtLeast: 1,
    } as const
    this.#ask(
      node,
      command,
      (decided) => {
        if (decided?.kind === 'refused') known.unsettled--
        if (decided?.kind !== 'decided') return
        if (decided.reply.kind !== 'registered')
          return this.#world.fail(`a registration returned ${decided.reply.kind}`)
        const { brokerEpoch } = decided.reply
        if (brokerEpoch <= epoch)
          this.#world.fail(`broker ${nodeId} was assigned epoch ${brokerEpoch} after epoch ${epoch}`)
        known.unsettled--
        known.epoch = Math.max(known.epoch, brokerEpoch)
        known.given.push(brokerEpoch)
      },
      next,
    )
  }

  #heartbeat(node: SimQuorumNode, nodeId: number, next: () => void): void {
    const known = this.#known(nodeId)
    const { epoch, unsettled } = known
    const brokerEpoch = this.#random.chance(0.4) ? epoch : this.#random.pick(known.given.slice(-4))
    const command = { kind: 'broker-heartbeat', nodeId, brokerEpoch, isCaughtUp: true, isStopping: false } as const
    this.#ask(
      node,
      command,
      (decided) => {
        if (decided?.kind !== 'decided') return
        this.unwritten++
        if (decided.reply.kind === 'heard' && brokerEpoch < epoch)
          this.#world.fail(
            `a heartbeat of broker ${nodeId} was accepted with epoch ${brokerEpoch} after epoch ${epoch} was assigned`,
          )
        const isCurrent = brokerEpoch === known.epoch && unsettled === 0 && known.unsettled === 0
        if (decided.reply.kind === 'stale-broker' && isCurrent)
          this.#world.fail(`broker ${nodeId} is not registered with its epoch ${brokerEpoch}`)
      },
      next,
    )
  }

  #known(nodeId: number): BrokerEpochHistory {
    let known = this.#brokers.get(nodeId)
    if (known === undefined) this.#brokers.set(nodeId, (known = { epoch: 0, given: [], unsettled: 0 }))
    return known
  }
}
