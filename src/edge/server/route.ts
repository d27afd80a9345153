// The type of a route table entry. The router matches requests against the entries, and the forwarder uses them to
// select a broker. The API document and the metrics take their route names from the entries. Each entry includes the
// rules of its operation.

import type {
  RouteParams,
  RouteTarget,
  HttpMethod,
  ControlPathDeps,
  ControlOperation,
  HttpRequestContext,
  DataPathDeps,
  SubscriptionUpgradeHandler,
} from '../http/index.ts'
import type { SqsApi } from '../frontends/sqs/index.ts'
import type { Problem } from '../wire/index.ts'
import type { OperationRule } from '../operations/index.ts'
import type { DataEndpoint } from './data-endpoints.ts'

/** The dependencies shared by all route handlers. */
export interface RouteContext {
  readonly data: DataPathDeps
  readonly control: ControlPathDeps
  readonly subscriptions: SubscriptionUpgradeHandler
  readonly sqs: SqsApi
}

export interface Route extends OperationRule {
  readonly method: HttpMethod
  /** The path template, such as `/v1/topics/{topic}`. */
  readonly path: string
  readonly leader: RouteTarget
  /** The operation that the OpenAPI document describes. Null for pages, API documents and WebSockets. */
  readonly operation: ControlOperation | DataEndpoint | null
  /**
   * True if the client controls the duration of the response. The metrics count such requests, but do not record their
   * latency.
   */
  readonly isStream?: true
  /** True if this GET route also serves HEAD. Routes that read records or open a stream do not. */
  readonly servesHead?: boolean
  /** True if the route creates a missing topic when automatic topic creation is enabled. */
  readonly createsTopic?: true
  handle(edge: RouteContext, address: RouteParams, call: HttpRequestContext): Response | Promise<Response>
}

/** The route that matches a request, with its path parameters. */
export interface RouteMatch {
  readonly route: Route
  /** The parsed path parameters, or an error if the path matches the route but a parameter is invalid. */
  readonly address: RouteParams | Problem
}
