// The rules that an operation follows on every front end.

import type { ClusterAction, GroupAction, TopicAction } from '../../../core/foundation/access/index.ts'

/**
 * A required permission: an action and its resource. `topic`, `group` and `queue` refer to the resource in the path. A
 * queue is authorized like a group of the same name. `topics` refers to the topics in the query. With `listed-…`, the
 * response omits the resources that the caller may not access. With `group-topics` and `schedule-topic`, each topic
 * is checked once it is known. With `group-offsets` and `delayed-record`, the `alter` action is accepted too.
 */
export type RequiredPermission =
  | readonly [TopicAction, 'topic' | 'topics' | 'any-topic' | 'listed-topics' | 'group-topics' | 'schedule-topic']
  | readonly [GroupAction, 'group' | 'queue' | 'listed-groups']
  | readonly ['consume', 'group-offsets']
  | readonly ['write', 'delayed-record']
  | readonly [ClusterAction, 'cluster']

/**
 * The permissions that an operation requires, all of which must be granted. `open` skips authentication. `admitted` accepts
 * any authenticated caller, and each operation is then authorized separately, for example on a WebSocket.
 */
export type RoutePermissions = 'open' | 'admitted' | readonly RequiredPermission[]

/** The route label in metrics. Data routes are labelled by operation, and all others share `control`. */
export type RouteLabel =
  | 'produce'
  | 'produceToPartition'
  | 'produceBatches'
  | 'produceTopics'
  | 'fetch'
  | 'fetchPartition'
  | 'fetchBatches'
  | 'fetchTopics'
  | 'getRecordValue'
  | 'readKey'
  | 'writeKey'
  | 'poll'
  | 'heartbeat'
  | 'receive'
  | 'settle'
  | 'control'

/** A resource whose settings the audit log compares before and after an operation. */
export type AuditedResource = 'topic' | 'queue' | 'schedule' | 'webhook' | 'key' | 'access' | 'partition' | 'broker'

export interface OperationRule {
  readonly needs: RoutePermissions
  /** The further permissions that parts of a request need. Each is checked once the front end has decoded that part. */
  readonly parts?: Readonly<Record<string, RequiredPermission>>
  readonly label?: RouteLabel
  /** The byte quota that must not be exhausted when the operation starts. */
  readonly quota?: 'produceBytes'
  /**
   * The tickets that the operation accepts, which are none by default. `all` requires a handler that enforces the key and
   * tag restrictions of a scoped ticket. A web page may see a topic's records and job counts, but no job or schedule.
   */
  readonly tickets?: 'plain' | 'all'
  /**
   * What the audit log shows, apart from denials.
   *
   * - A resource: the parameters, and the settings that differ afterwards.
   * - `request`: the parameters, and the result that the handler reports with `changeResponse`.
   * - `inspection`: the parameters of an operation that never changes anything.
   * - `reported`: what the handler reports, because only some requests are administrative.
   */
  readonly audit?: AuditedResource | 'request' | 'inspection' | 'reported'
  /**
   * Set if the operation appears in the cluster's list of changes, with the phrase that describes it there. Changes of
   * settings never evict deletions. An operation on one record, record key or job must not be listed.
   */
  readonly lists?: readonly [kind: 'deletion' | 'setting', phrase: string]
  /** The operation that the audit log and the list of changes name instead, because this one is its short form. */
  readonly auditedAs?: 'putQueue' | 'deleteQueue' | 'produce' | 'getKeyValue'
  /** The parameters that the audit log omits, because they can contain a secret or a record. */
  readonly hides?: readonly string[]
}

const ADMINISTRATIVE_ACTIONS: ReadonlySet<string> = new Set([
  'create',
  'alter',
  'delete',
  'operate',
  'access',
  'push',
  'backup',
])

/** An audited operation that needs an administrative grant has an entry even if it has changed nothing. */
export function isAdministrative({ needs }: OperationRule): boolean {
  return typeof needs !== 'string' && needs.some(([action]) => ADMINISTRATIVE_ACTIONS.has(action))
}
