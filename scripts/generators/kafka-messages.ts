// Generates the field table and the types of Kafka's messages from the specifications in Apache Kafka's client library.
//
//   bun scripts/generators/kafka-messages.ts path/to/kafka-clients-4.4.0.jar && scripts/format

import { $ } from 'bun'
import { basename, join } from 'node:path'

/** The lowest and highest version of each request that the listener serves. */
const SERVED_VERSIONS: Readonly<Record<string, readonly [number, number]>> = {
  Produce: [3, 12],
  Fetch: [4, 13],
  ListOffsets: [0, 7],
  Metadata: [0, 12],
  OffsetCommit: [0, 9],
  OffsetFetch: [0, 9],
  FindCoordinator: [0, 4],
  JoinGroup: [0, 9],
  Heartbeat: [0, 4],
  LeaveGroup: [0, 5],
  SyncGroup: [0, 5],
  DescribeGroups: [0, 5],
  ListGroups: [0, 5],
  SaslHandshake: [0, 1],
  ApiVersions: [0, 4],
  CreateTopics: [0, 7],
  DeleteTopics: [0, 6],
  DeleteRecords: [0, 2],
  InitProducerId: [0, 5],
  OffsetForLeaderEpoch: [0, 4],
  AddPartitionsToTxn: [0, 3],
  AddOffsetsToTxn: [0, 4],
  EndTxn: [0, 5],
  TxnOffsetCommit: [0, 5],
  DescribeAcls: [0, 3],
  DescribeConfigs: [0, 4],
  AlterConfigs: [0, 2],
  DescribeLogDirs: [0, 4],
  SaslAuthenticate: [0, 2],
  CreatePartitions: [0, 3],
  DeleteGroups: [0, 2],
  IncrementalAlterConfigs: [0, 1],
  AlterPartitionReassignments: [0, 0],
  ListPartitionReassignments: [0, 0],
  OffsetDelete: [0, 0],
  DescribeCluster: [0, 1],
  DescribeProducers: [0, 0],
  DescribeTransactions: [0, 0],
  ListTransactions: [0, 1],
  ConsumerGroupHeartbeat: [0, 1],
  ConsumerGroupDescribe: [0, 0],
}
/** The messages that consumers embed in group requests. Their later versions only append fields to version 0. */
const EMBEDDED_MESSAGES = ['ConsumerProtocolSubscription', 'ConsumerProtocolAssignment']
const TYPESCRIPT_TYPES: Readonly<Record<string, string>> = {
  bool: 'boolean',
  string: 'string',
  uuid: 'string',
  bytes: 'Uint8Array',
  records: 'Uint8Array',
}

interface FieldSpecification {
  readonly name: string
  readonly type: string
  readonly versions: string
  readonly nullableVersions?: string
  readonly default?: string | number | boolean
  readonly tag?: number
  readonly fields?: readonly FieldSpecification[]
}

interface MessageSpecification {
  readonly apiKey: number
  readonly flexibleVersions: string
  readonly commonStructs?: readonly FieldSpecification[]
  readonly fields: readonly FieldSpecification[]
}

/** The fields that Kafka 4.0 has removed together with their versions, by the field that precedes each. */
const REMOVED_FIELDS: Readonly<Record<string, FieldSpecification>> = {
  'ListOffsetsRequest.Timestamp': { name: 'MaxNumOffsets', type: 'int32', versions: '0', default: 1 },
  'ListOffsetsResponse.ErrorCode': { name: 'OldStyleOffsets', type: '[]int64', versions: '0' },
  'OffsetCommitRequest.CommittedLeaderEpoch': { name: 'CommitTimestamp', type: 'int64', versions: '1', default: -1 },
  'DescribeConfigsResponse.ReadOnly': { name: 'IsDefault', type: 'bool', versions: '0' },
}

const [jar] = process.argv.slice(2)

async function readSpecification(name: string): Promise<MessageSpecification> {
  const message = Bun.JSONC.parse(await $`unzip -p ${jar} common/message/${name}.json`.text()) as MessageSpecification
  const inlineStructs = (field: FieldSpecification): FieldSpecification[] => {
    const inner =
      field.fields ?? message.commonStructs?.find((one) => one.name === field.type.replace('[]', ''))?.fields
    if (inner !== undefined) return [{ ...field, fields: inner.flatMap(inlineStructs) }]
    return [field].concat(REMOVED_FIELDS[`${name}.${field.name}`] ?? [])
  }
  return { ...message, fields: message.fields.flatMap(inlineStructs) }
}

function parseVersions(text = 'none'): [first: number, last: number] {
  if (text === 'none') return [Infinity, Infinity]
  return [parseInt(text), text.endsWith('+') ? Infinity : Number(text.split('-').at(-1))]
}

/** Tagged fields are optional for both sides, so they are omitted. */
function servedFields(fields: readonly FieldSpecification[], versionMax: number): FieldSpecification[] {
  return fields
    .filter(({ tag, versions }) => tag === undefined && parseVersions(versions)[0] <= versionMax)
    .map((field) => ({ ...field, name: field.name[0].toLowerCase() + field.name.slice(1) }))
}

function renderFields(fields: readonly FieldSpecification[], versionMax: number): string {
  const rows = servedFields(fields, versionMax).map((field) => {
    const [since, until] = parseVersions(field.versions)
    const [nullableSince] = parseVersions(field.nullableVersions)
    const primitive = field.type.replace('[]', '').replace('records', 'bytes')
    const properties = [
      `name: '${field.name}'`,
      field.type.startsWith('[]') && 'isArray: true',
      since > 0 && `since: ${since}`,
      until < versionMax && `until: ${until}`,
      nullableSince <= versionMax && `nullableSince: ${nullableSince}`,
      (field.default ?? '') !== '' && `default: ${field.default}`,
      `type: ${field.fields === undefined ? `'${primitive}'` : renderFields(field.fields, versionMax)}`,
    ]
    return `{ ${properties.filter(Boolean).join(', ')} }`
  })
  return `[${rows.join(', ')}]`
}

function renderType(fields: readonly FieldSpecification[], versionMax: number): string {
  const properties = servedFields(fields, versionMax).map(({ name, type, nullableVersions, fields: inner }) => {
    const element = inner ? renderType(inner, versionMax) : (TYPESCRIPT_TYPES[type.replace('[]', '')] ?? 'number')
    const orNull = parseVersions(nullableVersions)[0] <= versionMax ? ' | null' : ''
    return `${name}: ${element}${type.startsWith('[]') ? '[]' : ''}${orNull}`
  })
  return `{ ${properties.join('; ')} }`
}

const apis: string[] = []
const apiTypes: string[] = []
for (const [name, [min, max]] of Object.entries(SERVED_VERSIONS)) {
  const { apiKey, flexibleVersions, fields: request } = await readSpecification(`${name}Request`)
  const { fields: response } = await readSpecification(`${name}Response`)
  // Only the features of the cluster need tags. Their tags are their positions in this list.
  const tagged = name === 'ApiVersions' ? response.flatMap(({ tag, ...field }) => (tag === undefined ? [] : field)) : []
  apis.push(
    `${name}: { key: ${apiKey}, versionMin: ${min}, versionMax: ${max}, ` +
      `flexibleSince: ${parseVersions(flexibleVersions)[0]}, ` +
      `request: ${renderFields(request, max)}, response: ${renderFields(response, max)}` +
      (tagged.length > 0 ? `, taggedResponse: ${renderFields(tagged, max)} }` : ' }'),
  )
  apiTypes.push(
    `${name}: { request: ${renderType(request, max)}; response: ${renderType([...response, ...tagged], max)} }`,
  )
}
const embedded: string[] = []
const embeddedTypes: string[] = []
for (const name of EMBEDDED_MESSAGES) {
  const { fields } = await readSpecification(name)
  embedded.push(`${name}: ${renderFields(fields, 0)}`)
  embeddedTypes.push(`${name}: ${renderType(fields, 0)}`)
}

await Bun.write(
  join(import.meta.dir, '../../src/edge/frontends/kafka/protocol/messages.gen.ts'),
  `// Generated by scripts/generators/kafka-messages.ts from the message specifications in ${basename(jar)}. Do not edit.
// The specifications are part of Apache Kafka, copyright The Apache Software Foundation, licensed under Apache-2.0.

import type { ApiDefinition, Field } from './field.ts'

export interface ApiMessages { ${apiTypes.join('\n')} }

export interface EmbeddedMessages { ${embeddedTypes.join('\n')} }

export const APIS: Readonly<Record<keyof ApiMessages, ApiDefinition>> = { ${apis.join(', ')} }

export const EMBEDDED_FIELDS: Readonly<Record<keyof EmbeddedMessages, readonly Field[]>> = { ${embedded.join(', ')} }
`,
)
