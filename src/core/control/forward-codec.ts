// Encodes forwarded commands as JSON: `{id, command}` to the controller and `{id, answer}` in response.
//
// This is the only decoder of these messages. A peer is authenticated by the cluster secret, but may run another
// version or be faulty. The type and bounds of every field are therefore validated here, so that the state machine sees
// only well-formed commands. An unrecognized kind, as sent by a newer version, is `unknown` and gets no response. A
// known kind with an invalid field is `malformed` and closes the sender's channel.

import { limits, type Schema, schema, type SchemasByKind } from '../base/index.ts'
import { isGrantList, isQuota } from '../access/index.ts'
import {
  INTERNAL_TOPICS,
  isAccessMode,
  isKeyHash,
  isKeyId,
  isKeyName,
  isPrincipal,
  isStoredTopicConfig,
  KEY_ROTATION_OVERLAP_MS_MAX,
  WEBHOOK_REFUSAL_REASONS,
  WEBHOOK_SCHEMA,
  WEBHOOK_SETTINGS_SCHEMA,
} from '../cluster/index.ts'
import type { ControllerResponse, ControllerCommand } from './commands.ts'

const {
  PARTITION_NUMBER_MAX,
  findInvalidFieldByKind,
  integerBetween,
  isBoolean,
  isCount,
  isNumber,
  isObject,
  isPartitionNumber,
  isResourceName,
  isTopicIdField,
  listOf,
  nullable,
  objectWith,
  oneOf,
  optional,
  parseJson,
  stringUpTo,
  stringWhere,
} = schema

export type ControllerForwardingMessage = { readonly id: number } & (
  { readonly command: ControllerCommand } | { readonly answer: ControllerResponse }
)

export type ForwardingMessageDecodeResult =
  { kind: 'message'; message: ControllerForwardingMessage } | { kind: 'unknown' } | { kind: 'malformed'; why: string }

/** Highest id that a broker can have. A message that contains a higher id is malformed. */
export const NODE_ID_MAX = 1_000_000
const TEXT_CHARS_MAX = 512
const LEVEL_MAX = 1_000_000
/** Maximum number of fields in a topic configuration. The state machine validates their names and values later. */
const CONFIG_FIELDS_MAX = 64
/** Maximum epoch that a restore may set. The limit leaves the upper half of the epoch range for later use. */
const EPOCH_MAX = 0x7fff_ffff
/** Maximum length of a replica list. It must fit both the old and the new replicas of a reassignment. */
const REPLICAS_MAX = 64
/** Maximum number of moves in a balancing plan. */
const MOVES_MAX = 1_000

const anything = (_value: unknown): _value is unknown => true
const isNodeId = integerBetween(1, NODE_ID_MAX)
const isText = stringUpTo(TEXT_CHARS_MAX)
const isConfig = (value: unknown): value is object => isObject(value) && Object.keys(value).length <= CONFIG_FIELDS_MAX
/**
 * Validates a broker address, which peers later connect to: an origin with an optional path, or empty for a standalone
 * broker.
 */
const isAddress = stringWhere((text) => isText(text) && /^$|^https?:\/\/[\w.:[\]-]+(?:\/[!-~]*)?$/.test(text))

const isDrains = oneOf('none', 'leaders', 'replicas')
const named = { name: isText, partition: isPartitionNumber }

/**
 * Field validators for each command. They accept out-of-range partition counts, names and settings, so that `decide`
 * can reject those with a message for the client.
 */
const COMMANDS: { readonly [Kind in Exclude<ControllerCommand['kind'], ControllerInternalCommandKind>]: Schema } = {
  'create-topic': {
    name: isText,
    partitions: optional(isNumber),
    replicationFactor: optional(isNumber),
    config: optional(isConfig),
    isAuto: optional(isBoolean),
  },
  'restore-topic': {
    id: isTopicIdField,
    name: isResourceName,
    partitionCount: integerBetween(1, PARTITION_NUMBER_MAX + 1),
    replicationFactor: integerBetween(1, 64),
    config: isStoredTopicConfig,
    createdAt: isCount,
    restoreId: optional(isText),
    epochAtLeast: integerBetween(1, EPOCH_MAX),
    begins: listOf(isCount, PARTITION_NUMBER_MAX + 1),
    removed: listOf(isPartitionNumber, PARTITION_NUMBER_MAX),
    retiring: listOf(
      objectWith({ partition: isPartitionNumber, retiredAt: isCount, removeAt: isCount }),
      limits.PARTITIONS_PER_TOPIC_MAX,
    ),
  },
  'finish-restore': { ids: listOf(isTopicIdField, 1_000) },
  'restore-metadata': { records: listOf(stringUpTo(limits.CONTROL_REQUEST_BYTES_MAX), 1_000) },
  'create-internal-topic': { name: oneOf(...INTERNAL_TOPICS) },
  'alter-topic': { name: isText, config: isConfig, replicationFactor: optional(isNumber) },
  'delete-topic': { name: isText },
  'add-partitions': { name: isText, count: isNumber },
  'retire-partition': { name: isText, partition: isNumber, afterMs: isNumber },
  'allocate-producer-ids': { count: integerBetween(1, 1_000_000) },
  'register-broker': {
    nodeId: isNodeId,
    incarnationId: isTopicIdField,
    directoryId: isTopicIdField,
    rack: nullable(isText),
    address: isAddress,
    isCaughtUp: isBoolean,
    epochAtLeast: isCount,
    featureLevel: optional(integerBetween(0, LEVEL_MAX)),
    uncleanFlush: optional(oneOf('group', 'os')),
  },
  'broker-heartbeat': {
    nodeId: isNodeId,
    brokerEpoch: isCount,
    isCaughtUp: isBoolean,
    isStopping: isBoolean,
    featureLevel: optional(integerBetween(0, LEVEL_MAX)),
    damaged: optional(
      listOf(
        objectWith({ topicId: isTopicIdField, partition: isPartitionNumber, keepIfLast: optional(isBoolean) }),
        1_000,
      ),
    ),
  },
  'alter-partition': {
    nodeId: isNodeId,
    brokerEpoch: isCount,
    topicId: isTopicIdField,
    partition: isPartitionNumber,
    leaderEpoch: isCount,
    partitionEpoch: isCount,
    isr: listOf(isNodeId, REPLICAS_MAX),
    brokerEpochs: optional(listOf(isCount, REPLICAS_MAX)),
  },
  'reassign-partition': { ...named, replicas: nullable(listOf(isNodeId, REPLICAS_MAX)) },
  'move-leader': { ...named, nodeId: isNodeId },
  'recover-partition': { ...named, nodeId: isNodeId, acceptDataLoss: oneOf(true) },
  'balance-leaders': { isDryRun: isBoolean },
  'balance-replicas': { isDryRun: isBoolean },
  'leave-leads': { nodeId: isNodeId },
  'drain-broker': { nodeId: isNodeId, drains: isDrains },
  'forget-broker': { nodeId: isNodeId, isLost: isBoolean, acceptDataLoss: isBoolean, isReplaced: optional(isBoolean) },
  'create-key': {
    by: isPrincipal,
    id: isKeyId,
    hash: isKeyHash,
    proofKey: optional(isKeyHash),
    name: isKeyName,
    grants: isGrantList,
    expiresAt: nullable(isCount),
    quota: optional(isQuota),
  },
  // In `alter-key` and `remove-key`, the id comes from the client's URL. The controller rejects any id that has no key.
  'alter-key': {
    by: isPrincipal,
    id: isText,
    name: optional(isKeyName),
    grants: optional(isGrantList),
    expiresAt: optional(nullable(isCount)),
    quota: optional(isQuota),
  },
  'rotate-key': {
    by: isPrincipal,
    id: isKeyId,
    hash: isKeyHash,
    proofKey: optional(isKeyHash),
    overlapMs: integerBetween(0, KEY_ROTATION_OVERLAP_MS_MAX),
  },
  'remove-key': { by: isPrincipal, id: isText },
  'set-access': {
    by: isPrincipal,
    mode: optional(isAccessMode),
    anonymous: optional(isGrantList),
    isFirst: optional(isBoolean),
  },
  'put-webhook': {
    topic: isResourceName,
    name: isResourceName,
    by: isPrincipal,
    hash: isKeyHash,
    settings: objectWith({
      verify: optional(WEBHOOK_SETTINGS_SCHEMA.verify),
      keyPointer: optional(WEBHOOK_SETTINGS_SCHEMA.keyPointer),
      tagPointer: optional(WEBHOOK_SETTINGS_SCHEMA.tagPointer),
      tagHeader: optional(WEBHOOK_SETTINGS_SCHEMA.tagHeader),
      idHeader: optional(WEBHOOK_SETTINGS_SCHEMA.idHeader),
      keepHeaders: optional(WEBHOOK_SETTINGS_SCHEMA.keepHeaders),
    }),
  },
  'rotate-webhook': {
    topic: isResourceName,
    name: isResourceName,
    hash: isKeyHash,
    overlapMs: integerBetween(0, KEY_ROTATION_OVERLAP_MS_MAX),
  },
  'remove-webhook': { topic: isResourceName, name: isResourceName },
  look: {},
  'add-voter': { nodeId: isNodeId },
  'remove-voter': { nodeId: isNodeId },
  'upgrade-cluster': { level: optional(integerBetween(0, LEVEL_MAX)), isDryRun: isBoolean },
}

/** Command kinds that only the controller itself issues. They are never accepted from a peer. */
export type ControllerInternalCommandKind =
  | 'fence-broker'
  | 'grow-replicas'
  | 'drain-step'
  | 'balance-by-itself'
  | 'restore-leaders'
  | 'remove-partition'
  | 'raise-feature-level'

const isNamed = { topic: isText, partition: isPartitionNumber }
const balanced = {
  moves: listOf(objectWith({ ...isNamed, from: nullable(isNodeId), to: isNodeId }), MOVES_MAX),
  left: isCount,
}
const isPartition = objectWith({
  partition: isPartitionNumber,
  state: oneOf('active', 'retiring'),
  replicas: listOf(isNodeId, REPLICAS_MAX),
  adding: listOf(isNodeId, REPLICAS_MAX),
  removing: optional(listOf(isNodeId, REPLICAS_MAX)),
  isr: listOf(isNodeId, REPLICAS_MAX),
  elr: optional(listOf(isNodeId, REPLICAS_MAX)),
  leader: nullable(isNodeId),
  lastKnownLeader: optional(nullable(isNodeId)),
  leaderEpoch: isCount,
  partitionEpoch: isCount,
  retirement: optional(objectWith({ retiredAt: isCount, removeAt: isCount })),
})
const isTopic = objectWith({
  id: isTopicIdField,
  name: isResourceName,
  partitions: listOf(isPartition, limits.PARTITIONS_PER_TOPIC_MAX),
  nextPartition: integerBetween(0, PARTITION_NUMBER_MAX + 1),
  replicationFactor: integerBetween(1, 64),
  config: isConfig,
  createdAt: isCount,
})
const isLevel = objectWith({ nodeId: isNodeId, brokerEpoch: isCount, level: nullable(isCount) })

const isKey = objectWith({
  id: isKeyId,
  name: isKeyName,
  secrets: listOf(objectWith({ hash: isKeyHash, until: nullable(isCount), proofKey: optional(isKeyHash) }), 2),
  grants: isGrantList,
  expiresAt: nullable(isCount),
  createdAt: isCount,
  createdBy: isPrincipal,
  quota: optional(isQuota),
})

const REPLIES: { readonly [Kind in Extract<ControllerResponse, { kind: 'decided' }>['reply']['kind']]: Schema } = {
  created: { topic: isTopic },
  exists: { topic: isTopic },
  altered: { topic: isTopic },
  grown: { topic: isTopic },
  retiring: { topic: isTopic },
  deleted: { topic: isTopic },
  'producer-ids': { firstId: isCount, count: integerBetween(1, 1_000_000) },
  'invalid-name': { name: isText },
  'internal-name': { name: isText },
  'invalid-topic': {
    errors: listOf(objectWith({ pointer: isText, code: oneOf('unknown', 'type', 'bounds'), message: anything }), 1_000),
  },
  'unknown-topic': { name: isText },
  'recently-deleted': { name: isText, deletedAt: isCount, allowedAt: isCount },
  'exists-differently': { topic: isTopic, differences: listOf(objectWith({ pointer: isText }), 1_000) },
  'too-many-topics': { topicsMax: isCount },
  'no-live-broker': {},
  'cannot-shrink': { topic: isTopic, given: isNumber },
  'no-such-partition': { topic: isTopic, partition: isNumber },
  'last-active-partition': { topic: isTopic, partition: isNumber },
  registered: { brokerEpoch: isCount },
  'epoch-out-of-bounds': { epochAtLeast: isCount, epochMax: isCount },
  'foreign-directory': { nodeId: isNodeId, address: isText },
  heard: { isFenced: isBoolean },
  'stale-broker': {},
  'level-too-low': { nodeId: isNodeId, knows: isCount, level: isCount },
  'level-raised': { level: isCount, was: isCount },
  'level-refused': { level: isCount, was: isCount, newest: isCount, unable: listOf(isLevel, 10_000) },
  'partition-altered': { partition: isPartition },
  'stale-partition': {},
  'unknown-partition': {},
  'not-eligible': { nodeIds: listOf(isNodeId, REPLICAS_MAX) },
  'partition-set': { topic: isText, partition: isPartition },
  'leaders-balanced': balanced,
  'replicas-balanced': balanced,
  draining: { nodeId: isNodeId, drains: isDrains },
  forgotten: { nodeId: isNodeId, left: isCount },
  'operation-refused': {
    why: isText,
    nodeIds: listOf(isNodeId, MOVES_MAX),
    partitions: listOf(objectWith(isNamed), MOVES_MAX),
  },
  key: { key: isKey },
  'key-gone': { id: isKeyId },
  access: { mode: isAccessMode, anonymous: isGrantList },
  'access-refused': {
    why: oneOf('not-allowed', 'unknown-key', 'bad-grants', 'too-many-keys', 'would-lock-out', 'level-too-low'),
  },
  webhook: { webhook: objectWith(WEBHOOK_SCHEMA) },
  'webhook-refused': { why: oneOf(...WEBHOOK_REFUSAL_REASONS) },
  done: {},
  voters: { voters: listOf(isNodeId, 64) },
  'voters-refused': {
    nodeId: isNodeId,
    why: oneOf(
      'unknown-broker',
      'already-voter',
      'not-a-voter',
      'node-id-in-use',
      'last-voter',
      'change-in-flight',
      'not-caught-up',
      'would-lose-quorum',
    ),
  },
}

const REFUSED_WHY = oneOf('not-controller', 'closing', 'no-space', 'busy')

const encoder = new TextEncoder()

export const forwardMessageCodec = {
  encode(message: ControllerForwardingMessage): Uint8Array {
    return encoder.encode(JSON.stringify(message))
  },

  decode(bytes: Uint8Array): ForwardingMessageDecodeResult {
    const value = parseJson(bytes)
    if (value === undefined) return malformed('invalid JSON')
    if (!isObject(value) || !isCount(value['id'])) return malformed('the id field is missing')
    const id = value['id']
    if ('command' in value) {
      const command = validateByKind(value['command'], COMMANDS)
      return typeof command === 'string'
        ? toDecodeFailure(command)
        : { kind: 'message', message: { id, command: command as unknown as ControllerCommand } }
    }
    const answer = validateResponse(value['answer'])
    return typeof answer === 'string' ? toDecodeFailure(answer) : { kind: 'message', message: { id, answer } }
  },
}

/**
 * Returns `value` if it is valid. Otherwise returns the name of the invalid field, or an empty string if the kind is
 * unknown.
 */
function validateByKind(value: unknown, schemas: SchemasByKind): Record<string, unknown> | string {
  if (!isObject(value) || typeof value['kind'] !== 'string') return 'kind'
  if (!Object.hasOwn(schemas, value['kind'])) return ''
  return findInvalidFieldByKind(value, schemas) ?? value
}

function validateResponse(response: unknown): ControllerResponse | string {
  if (!isObject(response)) return 'answer'
  switch (response['kind']) {
    case 'unknown-outcome':
      return { kind: 'unknown-outcome' }
    case 'refused':
      return REFUSED_WHY(response['why']) ? (response as unknown as ControllerResponse) : 'why of refused'
    case 'decided': {
      const reply = validateByKind(response['reply'], REPLIES)
      if (typeof reply === 'string') return reply
      if (!isCount(response['end'])) return 'end of decided'
      if (isObject(reply['topic'])) completePartitions(reply['topic'])
      return response as unknown as ControllerResponse
    }
    default:
      return ''
  }
}

/** Fills in the replication fields that a controller older than feature level 2 omits. */
function completePartitions(topic: Record<string, unknown>): void {
  const partitions = topic['partitions'] as readonly object[]
  topic['partitions'] = partitions.map((one) => ({ removing: [], elr: [], lastKnownLeader: null, ...one }))
}

function toDecodeFailure(member: string): ForwardingMessageDecodeResult {
  return member === '' ? { kind: 'unknown' } : malformed(`${member} is invalid or unsupported by this version`)
}

function malformed(why: string): ForwardingMessageDecodeResult {
  return { kind: 'malformed', why }
}
