// The cluster metadata state machine. It decides commands against the current image and applies records to
// `ClusterState`.

import { assert, type MapWork, type TopicId, unreachable } from '../base/index.ts'
import { type Decision, type Machine, NO_TIMERS, type TimerChange } from '../machine/index.ts'
import { decideAccess } from './access.ts'
import { decideFence, decideHeartbeat, decideRegister, sessionOf } from './brokers/brokers.ts'
import { decideDrain, decideDrainStep, decideForget, drainsOn } from './brokers/draining.ts'
import { decideGrowReplicas, growsSoon } from './brokers/growth.ts'
import { decideProducerIds, type ProducerIdPrefix } from './brokers/producer-ids.ts'
import { ClusterState } from './cluster-state.ts'
import type { ClusterCommand, ClusterReply } from './commands.ts'
import { decideRaiseLevel, levelOf } from './feature-level.ts'
import type { BrokerImage, ClusterImage } from './image.ts'
import { decideAlterPartition } from './placement/alter-partition.ts'
import { decideRestoreLeaders, restoreLeadersTimer } from './placement/leader-restore.ts'
import {
  balancesSoon,
  decideBalance,
  decideBalanceByItself,
  decideLeaveLeads,
  decideMoveLeader,
  decideReassign,
  decideRecover,
} from './placement/reassignment.ts'
import { decideBalanceReplicas } from './placement/replica-balance.ts'
import { asTopicAsks } from './placement/replication-factor.ts'
import type { ClusterRecord } from './records.ts'
import { recordsOf } from './snapshot.ts'
import { decideCreateInternal } from './topics/internal-topics.ts'
import { decideRestoreTopic } from './topics/restoring.ts'
import {
  decideRemovePartition,
  decideRetirePartition,
  removalOf,
  retiringTopic,
  withoutPartition,
} from './topics/retirement.ts'
import {
  createdTopic,
  decideAddPartitions,
  decideAlterTopic,
  decideCreateTopic,
  decideDeleteTopic,
  grownTopic,
  placedTopic,
  type TopicDefaults,
} from './topics/topics.ts'

export interface ClusterMachineOptions {
  /** The id of the local broker. */
  nodeId: number
  defaults: TopicDefaults
  /** Generates a unique topic id. */
  newTopicId: () => TopicId
  /** Shared by all state machine instances of this process. */
  producerIdPrefix: ProducerIdPrefix
  /** Counts map operations, so that tests can measure the cost of a change. */
  work?: MapWork
}

export class ClusterMachine implements Machine<ClusterCommand, ClusterRecord, ClusterReply, ClusterImage> {
  readonly #options: ClusterMachineOptions
  readonly #state: ClusterState

  constructor(options: ClusterMachineOptions) {
    this.#options = options
    this.#state = new ClusterState(options.work ?? null)
  }

  decide(command: ClusterCommand, now: number): Decision<ClusterRecord, ClusterReply, ClusterCommand> {
    const decision = this.#decide(command, now)
    const level = this.#state.featureLevel
    assert(
      decision.records.every((record) => levelOf(record) <= level),
      'no record is of a level above that in force',
    )
    return decision
  }

  #decide(command: ClusterCommand, now: number): Decision<ClusterRecord, ClusterReply, ClusterCommand> {
    const image = this.view()
    switch (command.kind) {
      case 'create-topic':
        return decideCreateTopic(image, command, now, this.#options.defaults, this.#options.newTopicId)
      case 'restore-topic':
        return decideRestoreTopic(image, command)
      case 'create-internal-topic':
        return decideCreateInternal(image, command, now, this.#options.newTopicId)
      case 'alter-topic':
        return decideAlterTopic(image, command, this.#options.defaults)
      case 'add-partitions':
        return decideAddPartitions(image, command)
      case 'delete-topic':
        return decideDeleteTopic(image, command, now)
      case 'retire-partition':
        return decideRetirePartition(image, command, now)
      case 'remove-partition':
        return decideRemovePartition(image, command, now)
      case 'allocate-producer-ids':
        return decideProducerIds(image, command, this.#options.producerIdPrefix)
      case 'register-broker':
        return decideRegister(image, command)
      case 'broker-heartbeat':
        return decideHeartbeat(image, command)
      case 'fence-broker':
        return decideFence(image, command, this.#options.nodeId)
      case 'grow-replicas':
        return decideGrowReplicas(image)
      case 'alter-partition':
        return decideAlterPartition(image, command)
      case 'reassign-partition':
        return decideReassign(image, command)
      case 'move-leader':
        return decideMoveLeader(image, command)
      case 'recover-partition':
        return decideRecover(image, command)
      case 'balance-leaders':
        return decideBalance(image, command)
      case 'balance-replicas':
        return decideBalanceReplicas(image, command)
      case 'balance-by-itself':
        return decideBalanceByItself(image)
      case 'restore-leaders':
        return decideRestoreLeaders(image, command)
      case 'leave-leads':
        return decideLeaveLeads(image, command)
      case 'drain-broker':
        return decideDrain(image, command)
      case 'drain-step':
        return decideDrainStep(image, command)
      case 'forget-broker':
        return decideForget(image, command)
      case 'raise-feature-level':
        return decideRaiseLevel(image, command, now)
      case 'create-key':
      case 'alter-key':
      case 'rotate-key':
      case 'remove-key':
      case 'set-access':
        return decideAccess(image.access, image.featureLevel, command, now)
      case 'look':
        return { records: [], reply: { kind: 'done' } }
      default:
        return unreachable(command)
    }
  }

  /**
   * Applies a record and returns the resulting timer changes. Throws `InapplicableRecord`, before any change, if the
   * record does not fit the state.
   */
  apply(record: ClusterRecord): readonly TimerChange<ClusterCommand>[] {
    const state = this.#state
    switch (record.kind) {
      case 'topic-created':
        state.createTopic(createdTopic(record))
        return NO_TIMERS
      case 'topic-altered':
        state.reconfigureTopic(record.id, record.config)
        return NO_TIMERS
      case 'replication-factor-changed': {
        const { id, replicationFactor } = record
        state.changeTopic(id, (topic) => ({
          ...topic,
          replicationFactor,
          partitions: topic.partitions.map(asTopicAsks),
        }))
        return [growsSoon]
      }
      case 'partitions-added':
        state.changeTopic(record.id, (topic) => grownTopic(topic, record.partitionCount))
        return NO_TIMERS
      case 'topic-deleted':
        state.deleteTopic(record)
        return NO_TIMERS
      case 'producer-ids-allocated':
        state.allocateProducerIds(record.nextProducerId)
        return NO_TIMERS
      case 'partitions-placed':
      case 'partitions-assigned':
        state.changeTopic(record.id, (topic) => placedTopic(topic, record))
        state.drawEpoch(record.epoch)
        return NO_TIMERS
      case 'partition-changed':
      case 'replicas-changed':
        state.changePartition(record)
        return NO_TIMERS
      case 'broker-draining': {
        const { nodeId, drains } = state.drainBroker(record)
        if (drains === 'replicas') return [drainsOn(nodeId)]
        const stops = { timer: drainsOn(nodeId).timer, afterMs: null }
        return drains === undefined ? [stops, growsSoon, restoreLeadersTimer(nodeId)] : [stops, growsSoon]
      }
      case 'broker-forgotten':
        state.forgetBroker(record.nodeId)
        return [{ timer: drainsOn(record.nodeId).timer, afterMs: null }, growsSoon]
      case 'replicas-lost':
        state.loseReplicas(record)
        return NO_TIMERS
      case 'partition-retiring':
        state.changeTopic(record.id, (topic) => retiringTopic(topic, record))
        return [removalOf(record.id, record.partition, 0)]
      case 'partition-removed':
        state.changeTopic(record.id, (topic) => withoutPartition(topic, record.partition))
        return NO_TIMERS
      case 'broker-registered':
        return timersOf(state.registerBroker(record), state.featureLevel)
      case 'broker-fenced':
        return timersOf(state.setFenced(record.nodeId, true, record.epoch), state.featureLevel)
      case 'broker-unfenced':
        return timersOf(state.setFenced(record.nodeId, false, record.epoch), state.featureLevel)
      case 'epochs-drawn':
        state.drawEpoch(record.nextEpoch - 1)
        return NO_TIMERS
      case 'key-put':
      case 'key-removed':
      case 'access-set':
        state.changeAccess(record)
        return NO_TIMERS
      case 'feature-level-raised':
        state.raiseLevel(record.level)
        // The session timeout is shorter from level 2 on, so restart all sessions.
        return [...state.image.liveBrokers()].map((broker) => sessionOf(broker, state.featureLevel))
      default:
        return unreachable(record)
    }
  }

  view(): ClusterImage {
    return this.#state.image
  }

  snapshot(): Iterable<ClusterRecord> {
    return recordsOf(this.view())
  }
}

function timersOf(broker: BrokerImage, featureLevel: number): readonly TimerChange<ClusterCommand>[] {
  const session = sessionOf(broker, featureLevel)
  return broker.isFenced ? [session] : [session, growsSoon, balancesSoon, restoreLeadersTimer(broker.nodeId)]
}
