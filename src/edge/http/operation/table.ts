// Control operations as data. An entry declares the address of an operation, which broker answers it, what a caller must be allowed, what
// it takes and answers, what it may refuse, and the function that does it. Rows of the route table and the emitted document are made of
// these.

import type { z } from '@hono/zod-openapi'
import type { Broker } from '../../../core/broker/index.ts'
import type { LimitsView, ProblemCode } from '../../wire/index.ts'
import type { Caller, Gate } from '../../auth/index.ts'
import type { Connection, HeaderBag } from '../call.ts'
import type { Monitor } from '../monitor.ts'
import type { Query } from '../query.ts'
import type { Address, Leader, Method, Needs, RouteLabel } from '../address.ts'

/** What an operator's questions are answered from, beside the broker. */
export interface ControlPath {
  readonly broker: Broker
  readonly gate: Gate
  readonly clusterId: string
  readonly nodeId: number
  readonly version: string
  readonly limits: LimitsView
  readonly monitor: Monitor
  /** Asks another broker what a client has asked this one. */
  askOther(request: Request, caller: Caller, address: string): Promise<Response>
  metrics(accept: string | undefined): Promise<{ readonly contentType: string; readonly text: string }>
}

export interface ControlCall {
  readonly address: Address
  readonly caller: Caller
  readonly query: Query
  readonly headers: HeaderBag
  readonly body: Uint8Array
  /** For what waits: its end, and the patience of its connection. */
  readonly request: Request
  readonly connection: Connection | null
}

export interface QueryParameter {
  readonly name: string
  readonly about: string
  readonly shape: z.ZodType
  readonly isRequired?: true
}

export interface Operation {
  readonly id: string
  readonly method: Method
  /** With `{name}` for what varies. */
  readonly path: string
  readonly leader: Leader
  readonly needs: Needs
  /** `control` unless given. */
  readonly label?: RouteLabel
  readonly tag: string
  readonly summary: string
  readonly query?: readonly QueryParameter[]
  readonly body?: { shape: z.ZodType; isOptional: boolean }
  /** By status. */
  readonly answers: Readonly<Record<number, { about: string; shape?: z.ZodType; mediaType?: string }>>
  readonly problems: readonly ProblemCode[]
  run(path: ControlPath, call: ControlCall): Response | Promise<Response>
}
