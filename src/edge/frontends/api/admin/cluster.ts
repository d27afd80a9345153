// Cluster operations: brokers, controller, voters and feature level. Reads use this broker's metadata image, and
// changes are sent to the controller.

import { unreachable } from '../../../../core/foundation/base/index.ts'
import {
  partitionHealth,
  NEWEST_FEATURE_LEVEL,
  FILTERED_TICKETS_WARNING,
  hasFeature,
} from '../../../../core/cluster/metadata/index.ts'
import type {
  QuorumReply,
  FeatureLevelUpgradeReply,
  VoterChangeRefusalReason,
} from '../../../../core/cluster/membership/index.ts'
import {
  BrokerListSchema,
  type BrokerListView,
  ClusterSchema,
  type ClusterView,
  Problem,
  refusalToProblem,
  parseJsonWithSchema,
  FeatureLevelUpgradeRequestSchema,
  FeatureLevelUpgradeResponseSchema,
  type FeatureLevelUpgradeView,
  VotersSchema,
  type VotersView,
} from '../../../wire/index.ts'
import {
  jsonResponse,
  problemResponse,
  type ControlRequestContext,
  type ControlPathDeps,
  type ControlOperation,
  changeResponse,
} from '../../../http/index.ts'

export const clusterOperations: readonly ControlOperation[] = [
  {
    id: 'getCluster',
    method: 'GET',
    path: '/v1/cluster',
    leader: 'any',
    tag: 'operations',
    summary: 'Get an overview of the cluster',
    responses: {
      200: { about: 'Overview of the cluster, based on the metadata of the responding broker.', shape: ClusterSchema },
    },
    problems: [],
    run: getCluster,
  },
  {
    id: 'listBrokers',
    method: 'GET',
    path: '/v1/brokers',
    leader: 'any',
    tag: 'operations',
    summary: 'List the brokers',
    responses: { 200: { about: 'The registered brokers, ordered by id.', shape: BrokerListSchema } },
    problems: [],
    run: listBrokers,
  },
  {
    id: 'addVoter',
    method: 'PUT',
    path: '/v1/cluster/voters/{broker}',
    leader: 'any',
    tag: 'operations',
    summary: 'Add a broker to the controller quorum',
    responses: { 200: { about: 'The voters after the change.', shape: VotersSchema } },
    problems: ['invalid', 'unknown-broker', 'voters-conflict', 'no-leader', 'outcome-unknown'],
    run: (path, call) => changeVoters(path, call, 'add-voter'),
  },
  {
    id: 'removeVoter',
    method: 'DELETE',
    path: '/v1/cluster/voters/{broker}',
    leader: 'any',
    tag: 'operations',
    summary: 'Remove a broker from the controller quorum',
    responses: { 200: { about: 'The voters after the change.', shape: VotersSchema } },
    problems: ['invalid', 'voters-conflict', 'no-leader', 'outcome-unknown'],
    run: (path, call) => changeVoters(path, call, 'remove-voter'),
  },
  {
    id: 'upgradeCluster',
    method: 'POST',
    path: '/v1/cluster/upgrade',
    leader: 'any',
    tag: 'operations',
    summary: 'Raise the feature level of the cluster',
    body: { shape: FeatureLevelUpgradeRequestSchema, isOptional: true },
    responses: { 200: { about: 'The new and the previous feature level.', shape: FeatureLevelUpgradeResponseSchema } },
    problems: ['malformed', 'invalid', 'upgrade-conflict', 'no-leader', 'outcome-unknown'],
    run: upgradeCluster,
  },
]

const COUNTER_BY_HEALTH = {
  ok: null,
  offline: 'offline',
  'under-min-isr': 'underMinIsr',
  'under-replicated': 'underReplicated',
} as const

async function getCluster({ broker, clusterId, version }: ControlPathDeps): Promise<Response> {
  const { image, member } = broker
  let partitions = 0
  let internalPartitions = 0
  const health = { offline: 0, underMinIsr: 0, underReplicated: 0, moving: 0 }
  await broker.inSlices(image.topics(), (topic) => {
    partitions += topic.partitions.length
    if (image.internalNames.includes(topic.name)) internalPartitions += topic.partitions.length
    for (const one of topic.partitions) {
      const counted = COUNTER_BY_HEALTH[partitionHealth(topic, one)]
      if (counted !== null) health[counted]++
      if (one.adding.length > 0 || one.removing.length > 0) health.moving++
    }
  })
  const view: ClusterView = {
    clusterId,
    controller: member.controller,
    voters: [...member.voters],
    brokers: [...image.brokers()].map(({ nodeId, isFenced }) => ({ id: nodeId, state: isFenced ? 'fenced' : 'live' })),
    topics: image.topicCount,
    partitions,
    internalPartitions,
    health,
    version,
    featureLevel: image.featureLevel,
    featureLevelNewest: NEWEST_FEATURE_LEVEL,
  }
  return jsonResponse(view)
}

async function listBrokers({ broker }: ControlPathDeps): Promise<Response> {
  const { image, member } = broker
  const countsByBroker = new Map<number, { leads: number; replicas: number }>()
  for (const { nodeId } of image.brokers()) countsByBroker.set(nodeId, { leads: 0, replicas: 0 })
  const count = (nodeId: number, what: 'leads' | 'replicas'): void => {
    const counts = countsByBroker.get(nodeId)
    if (counts !== undefined) counts[what]++
  }
  await broker.inSlices(image.topics(), ({ partitions }) => {
    for (const { leader, replicas } of partitions) {
      for (const nodeId of replicas) count(nodeId, 'replicas')
      if (leader !== null) count(leader, 'leads')
    }
  })
  const view: BrokerListView = {
    brokers: [...image.brokers()]
      .sort((a, b) => a.nodeId - b.nodeId)
      .map(({ nodeId, isFenced, address, rack, kafkaAddress }) => ({
        id: nodeId,
        state: isFenced ? 'fenced' : 'live',
        address,
        rack,
        isController: member.controller === nodeId,
        isVoter: member.voters.includes(nodeId),
        ...countsByBroker.get(nodeId)!,
        ...(kafkaAddress !== undefined && { kafkaAddress }),
      })),
  }
  return jsonResponse(view)
}

async function upgradeCluster({ broker }: ControlPathDeps, { body }: ControlRequestContext): Promise<Response> {
  const given = body.length === 0 ? {} : parseJsonWithSchema(FeatureLevelUpgradeRequestSchema, body)
  if (given instanceof Problem) return problemResponse(given)
  // An older controller would take its own newest level as the default, and report that nothing is left to do.
  const { level = NEWEST_FEATURE_LEVEL, dryRun: isDryRun = false } = given
  const reply = await broker.member.upgrade({ kind: 'upgrade-cluster', isDryRun, level })
  if (reply.kind === 'level-refused') return problemResponse(featureLevelProblem(reply))
  if (reply.kind !== 'level-raised') return problemResponse(refusalToProblem(reply))
  const { adopter } = broker.changes
  const preview = isDryRun && hasFeature(reply.level, 'keeping') ? await adopter.preview() : { changes: [], lossy: [] }
  if (preview === null) return problemResponse(refusalToProblem({ kind: 'loading' }))
  const { changes, lossy } = preview
  const warnings = lossy.map(({ warning }) => warning)
  if (!hasFeature(reply.was, 'filteredTickets') && hasFeature(reply.level, 'filteredTickets'))
    warnings.push(`From this level, ${FILTERED_TICKETS_WARNING}`)
  if (!isDryRun && (await broker.member.catchUp()) === null) await adopter.adopt()
  const view: FeatureLevelUpgradeView = {
    ...(changes.length > 0 && { changes }),
    ...(warnings.length > 0 && { warnings }),
    featureLevel: reply.level,
    was: reply.was,
    ...(isDryRun ? { dryRun: true } : {}),
  }
  return changeResponse(view, !isDryRun && reply.level !== reply.was)
}

/** Builds the error for a rejected feature level change. It lists any brokers that block the upgrade and the remedy. */
function featureLevelProblem({
  level,
  was,
  newest,
  unable,
}: Extract<FeatureLevelUpgradeReply, { kind: 'level-refused' }>): Problem {
  const numbers = { level, featureLevel: was, featureLevelNewest: newest }
  if (level < was)
    return new Problem('invalid', `The cluster is at feature level ${was}, and the level cannot be lowered`, numbers)
  if (level > Math.max(newest, NEWEST_FEATURE_LEVEL))
    return new Problem('invalid', `The controller supports feature levels up to ${newest}`, numbers)
  const brokers = unable.map(({ nodeId, level: known }) => ({ broker: nodeId, featureLevel: known }))
  const named = brokers.map(({ broker, featureLevel }) =>
    featureLevel === null
      ? `broker ${broker} is down or has just started`
      : `broker ${broker} supports up to level ${featureLevel}`,
  )
  const remedy = 'Restart these brokers with the newer version. A dry run then lists what the level changes.'
  return new Problem(
    'upgrade-conflict',
    `Not every broker supports feature level ${level}: ${named.join(', ')}. ${remedy}`,
    {
      ...numbers,
      brokers,
    },
  )
}

/**
 * Adds or removes a voter. The request is idempotent: it also succeeds if the broker is already in the requested state.
 */
async function changeVoters(
  { broker }: ControlPathDeps,
  { address }: ControlRequestContext,
  kind: 'add-voter' | 'remove-voter',
): Promise<Response> {
  const reply = await broker.member.changeVoters({ kind, nodeId: address.broker })
  if (reply.kind === 'voters') return changeResponse({ voters: [...reply.voters] } satisfies VotersView)
  if (reply.kind !== 'voters-refused') return problemResponse(refusalToProblem(reply))
  if (reply.why === 'already-voter' || reply.why === 'not-a-voter') {
    return changeResponse({ voters: [...broker.member.voters] } satisfies VotersView)
  }
  return problemResponse(voterChangeProblem(reply, reply.why))
}

export function voterChangeProblem(
  { nodeId }: Extract<QuorumReply, { kind: 'voters-refused' }>,
  why: Exclude<VoterChangeRefusalReason, 'already-voter' | 'not-a-voter'>,
): Problem {
  const conflict = (detail: string): Problem => new Problem('voters-conflict', detail, { broker: nodeId, why })
  switch (why) {
    case 'unknown-broker':
      return new Problem('unknown-broker', `Broker ${nodeId} is not registered in this cluster`, { broker: nodeId })
    case 'node-id-in-use':
      return conflict(`Broker ${nodeId} is already a voter with a different data directory. Remove that voter first.`)
    case 'last-voter':
      return conflict(`Broker ${nodeId} is the only voter. Add another voter first.`)
    case 'change-in-flight':
      return conflict('Another change to the voters is in progress. Retry shortly.')
    case 'not-caught-up':
      return conflict(
        `Broker ${nodeId} has not caught up with the cluster metadata. Check that it is running, then retry.`,
      )
    case 'would-lose-quorum':
      return conflict(
        'The remaining voters would not have a live majority. Start a stopped voter or add another voter first.',
      )
    default:
      return unreachable(why)
  }
}
