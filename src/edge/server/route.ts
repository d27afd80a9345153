// The type of a route table entry. The router matches requests against it, the forwarder uses it to select a broker,
// the API document and metrics take their names from it, and it lists the required permissions.

import type {
  Address,
  Leader,
  Method,
  Needs,
  RouteLabel,
  ControlPath,
  Operation,
  Call,
  DataPath,
  PushDoor,
} from '../http/index.ts'
import type { Problem } from '../wire/index.ts'
import type { DataOperation } from './document/data-operations.ts'

/** The dependencies shared by all route handlers. */
export interface Edge {
  readonly data: DataPath
  readonly control: ControlPath
  readonly push: PushDoor
}

export interface Route {
  readonly method: Method
  /** The path template, such as `/v1/topics/{topic}`. */
  readonly path: string
  readonly leader: Leader
  readonly needs: Needs
  readonly label: RouteLabel
  /** The route's OpenAPI definition. Null for pages, API documents and WebSockets. */
  readonly operation: Operation | DataOperation | null
  /** True if the client controls the duration of the response. Such requests are counted but not timed. */
  readonly isStream?: true
  /** True if the route creates a missing topic when automatic topic creation is enabled. */
  readonly createsTopic?: true
  handle(edge: Edge, address: Address, call: Call): Response | Promise<Response>
}

/** The route that matches a request, with its path parameters. */
export interface Found {
  readonly route: Route
  /** The parsed path parameters, or an error if the path matches the route but a parameter is invalid. */
  readonly address: Address | Problem
}
