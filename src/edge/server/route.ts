// What a row of the route table is. A row has everything that the broker knows about an address: the router finds requests by it, passing
// on asks it which broker answers, the emitted document and the metrics take its name from it, and it says what a caller must be allowed.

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

/** Everything that handlers share. */
export interface Edge {
  readonly data: DataPath
  readonly control: ControlPath
  readonly push: PushDoor
}

export interface Route {
  readonly method: Method
  /** Such as `/v1/topics/{topic}`. */
  readonly path: string
  readonly leader: Leader
  readonly needs: Needs
  readonly label: RouteLabel
  /** What the emitted document says about it; null for pages, documents and sockets. */
  readonly operation: Operation | DataOperation | null
  /** The answer lasts as long as its client wants, so it is counted and not timed. */
  readonly isStream?: true
  /** A topic that is not there is created, where the broker does that. */
  readonly createsTopic?: true
  handle(edge: Edge, address: Address, call: Call): Response | Promise<Response>
}

/** The row that a request matches. */
export interface Found {
  readonly route: Route
  /** A problem where the path has the form of the route, and a part of it cannot be read. */
  readonly address: Address | Problem
}
