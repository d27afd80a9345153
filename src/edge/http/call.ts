// What every handler of the data path gets: the request with what was already read of it.

import type { Budget } from '../../core/base/index.ts'
import type { Broker } from '../../core/broker/index.ts'
import type { FetchStart, ReadMode } from '../../core/contracts/index.ts'
import type { Caller, Gate } from '../auth/index.ts'
import type { Problem, RecordsWriter } from '../wire/index.ts'
import type { BodyRoom } from './body/body-room.ts'
import type { Bodies } from './body/body.ts'
import type { BodyKinds } from './body/media-type.ts'
import type { AnswerBuffers } from './answer-buffers.ts'
import type { AnswersInFlight, Receivers } from './answers-in-flight.ts'
import type { Span } from './span.ts'

/** Header values by lower-case name. Taking all at once costs less than asking for eight, and shows the Naru-Header-* ones. */
export type HeaderBag = Readonly<Record<string, string | undefined>>

/** The part of the server that knows about connections; absent in process. */
export interface Connection extends Receivers {
  timeout(request: Request, seconds: number): void
  upgrade(request: Request, options: object): boolean
}

/** What a stream of events is to read. */
export interface StreamRequest extends ReadMode {
  readonly topics: readonly string[]
  /** Null: all of each topic. */
  readonly partition: number | null
  readonly start: FetchStart
  readonly tags: ReadonlySet<string> | null
}

/** The room that pushes, as it is handed what is for it. */
export interface PushDoor {
  /** Null: the connection is a socket now, and there is nothing to answer. */
  upgrade(
    request: Request,
    caller: Caller,
    offeredProtocols: string | undefined,
    connection: Connection,
  ): Problem | null
  /** `onEnd` is called once, when nothing more will be sent, or with the problem. */
  stream(asked: StreamRequest, caller: Caller, onEnd: () => void): Promise<Response | Problem>
  /** Event streams that are open. */
  readonly streamCount: number
}

export interface Call {
  readonly request: Request
  /** Who asks. Nobody in particular where the address is open, and until a credential is proved that was never seen here. */
  caller: Caller
  readonly headers: HeaderBag
  /** As it was sent, not decoded. */
  readonly path: string
  /** Behind the question mark. */
  readonly queryText: string
  readonly connection: Connection | null
  /** Null: it is not traced. */
  readonly span: Span | null
}

/** What the handlers of the data path share. */
export interface DataPath {
  readonly broker: Broker
  readonly gate: Gate
  readonly bodies: Bodies
  readonly kinds: BodyKinds
  readonly room: BodyRoom
  readonly buffers: AnswerBuffers
  readonly answers: AnswersInFlight
  readonly records: RecordsWriter
  /** Searches through topics that are under way. */
  readonly searches: Budget
  readonly lingerMs: number
  readonly heartbeatMs: number
  /** Asks another broker what a client has asked this one. */
  askOther(request: Request, caller: Caller, address: string): Promise<Response>
  /** Told of what should not have happened, where no answer can tell it any more. */
  onFailure(error: unknown): void
}
