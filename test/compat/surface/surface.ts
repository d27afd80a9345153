// The public surface of one build of Naru: everything that a program, script, dashboard or alert can depend on.
// It holds names and shapes only, so rewording a description never changes it.

import { join } from 'node:path'

/** A JSON Schema without annotations. The client's TypeScript types use the same form, plus `signatures`. */
export interface Schema {
  $ref?: string
  type?: string | string[]
  enum?: unknown[]
  properties?: Record<string, Schema>
  required?: string[]
  additionalProperties?: Schema | boolean
  items?: Schema
  anyOf?: Schema[]
  allOf?: Schema[]
  not?: Schema
  pattern?: string
  default?: unknown
  minimum?: number
  maximum?: number
  minLength?: number
  maxLength?: number
  minItems?: number
  maxItems?: number
  minProperties?: number
  maxProperties?: number
  signatures?: Signature[]
}

export interface Signature {
  parameters: Field[]
  returns: Schema
}

/** A parameter or a header. */
export interface Field {
  required: boolean
  schema: Schema
}

export interface Operation {
  operationId: string
  /** The parameters, keyed by location and name, such as `query limit`. */
  parameters: Record<string, Field>
  bodyRequired: boolean
  /** The request body schemas, keyed by media type. */
  body: Record<string, Schema>
  /** The successful responses, keyed by status code. Error responses appear in `errorStatuses` instead. */
  responses: Record<string, { headers: Record<string, Field>; body: Record<string, Schema> }>
  errorStatuses: string[]
}

export interface Command {
  /**
   * The positional arguments as written in the usage line: `<topic>` is required, `[prefix]` is optional, and `...`
   * repeats.
   */
  arguments: string[]
  /** The options, keyed by flag. Short and long flags have separate entries. */
  options: Record<string, { value: 'none' | 'optional' | 'required'; repeats: boolean; choices: string[] }>
}

export interface Setting {
  flag: string
  variable: string
  /** The smallest and the largest accepted value of a numeric setting. */
  range?: [number, number]
}

export interface Metric {
  type: string
  labels: string[]
  /** Whether a new standalone broker lists the metric in `/metrics`. */
  served: boolean
}

export interface Surface {
  /** The HTTP operations, keyed by method and path. */
  operations: Record<string, Operation>
  /** The named schemas of the OpenAPI document. */
  schemas: Record<string, Schema>
  /** The HTTP status of each error code. */
  errorCodes: Record<string, number>
  /** The headers that CORS allows in requests and exposes in responses. */
  corsHeaders: Record<string, string[]>
  /** WebSocket and event stream messages, by the broker's action (`receive` or `send`), address and name. */
  messages: Record<string, Schema>
  /** The named schemas of the AsyncAPI document. */
  messageSchemas: Record<string, Schema>
  /** The CLI commands, keyed by command path, such as `naru topic create`. */
  commands: Record<string, Command>
  /** The broker settings, keyed by their name in the config file. */
  settings: Record<string, Setting>
  metrics: Record<string, Metric>
  /** The fields of each log event. */
  events: Record<string, string[]>
  /** The client's run-time exports. */
  clientValues: Record<string, Schema>
  /** The client's exported types. */
  clientTypes: Record<string, Schema>
  /** The object types that `clientValues` and `clientTypes` refer to. Their names are not part of the surface. */
  clientSchemas: Record<string, Schema>
}

const SNAPSHOT_FOLDER = join(import.meta.dir, '../snapshots')

export function readSnapshot(release: string): Promise<Surface> {
  return Bun.file(join(SNAPSHOT_FOLDER, `${release}.jsonl`))
    .text()
    .then((text) => {
      const surface: Record<string, Record<string, unknown>> = {}
      for (const [section, name, value] of Bun.JSONL.parse(text) as [string, string, unknown][]) {
        surface[section] = { ...surface[section], [name]: value }
      }
      return surface as unknown as Surface
    })
}

/** Writes one line per entry, so that `grep` finds an entry and a diff shows it. */
export async function writeSnapshot(release: string, surface: Surface): Promise<void> {
  const lines = Object.entries(surface).flatMap(([section, entries]: [string, object]) =>
    Object.entries(entries)
      .map(([name, value]) => `${JSON.stringify([section, name, value])}\n`)
      .sort(),
  )
  await Bun.write(join(SNAPSHOT_FOLDER, `${release}.jsonl`), lines.join(''))
}

export function mapValues<From, To>(
  entries: Readonly<Record<string, From>> | undefined,
  map: (value: From, key: string) => To,
): Record<string, To> {
  return Object.fromEntries(Object.entries(entries ?? {}).map(([key, value]) => [key, map(value, key)]))
}
