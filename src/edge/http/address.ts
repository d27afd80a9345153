// The types of a route table entry: its method, path parameters and serving broker.

export type HttpMethod = 'GET' | 'HEAD' | 'POST' | 'PUT' | 'PATCH' | 'DELETE'

/** The path parameters of a request, parsed and validated by the router. Absent parameters are empty, null or 0. */
export interface RouteParams {
  readonly topic: string
  readonly partition: number | null
  readonly offset: number
  readonly group: string
  readonly member: string
  readonly queue: string
  readonly receipt: string
  readonly transaction: string
  /** The name of a recurring schedule. */
  readonly schedule: string
  /** The id of a scheduled record. */
  readonly scheduled: string
  readonly broker: number
  /** The id of an API key. */
  readonly key: string
  /** The key of a record. It is still percent-encoded, because it need not be UTF-8. */
  readonly recordKey: string
  /** The name of an inbound webhook. */
  readonly webhook: string
}

/**
 * Selects the broker that serves a route.
 *
 * - `any`: the receiving broker.
 * - `metadata`: the receiving broker, after it has applied all previously acknowledged metadata changes.
 * - `topic-view`: as `metadata`, but the topic's leader if it has one, because only the leader has the offsets.
 * - `partition-view`: the partition leader, for the same reason.
 * - All others: the leader of the resource in the path, or in the query for `topics`. In a cluster,
 *   the receiving broker serves the request and contacts the partition leaders.
 */
export type RouteTarget =
  | 'any'
  | 'metadata'
  | 'topic-view'
  | 'partition-view'
  | 'topic'
  | 'partition'
  | 'topics'
  | 'group'
  | 'queue'
  | 'scheduled'
  | 'schedule'
