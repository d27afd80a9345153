// Sends the example requests of the API reference to a broker, and returns each exchange as an example.

import { basename } from 'node:path'

/** Placeholder for a body that is not text. In a request, it stands for the batches that were fetched last. */
export const BINARY_BODY_PLACEHOLDER = '<binary record batches>'

/** A request. `$receipt` and the other names in `ISSUED_VALUES` stand for the value that the broker issued last. */
export interface ExampleRequest {
  /** Requests that are sent first and do not appear in the reference. */
  readonly before?: readonly Preparation[]
  /** Path, query and header parameters by name. */
  readonly parameters?: Readonly<Record<string, string | number | boolean>>
  readonly body?: unknown
}

export type Preparation = readonly [operationId: string, request: ExampleRequest]

/** Requests by operation id. */
export type ExampleRequests = Readonly<Record<string, ExampleRequest>>

export interface OperationExample extends Omit<ExampleRequest, 'before'> {
  readonly status: number
  /** The response body. For a stream, one event or line. */
  readonly response?: unknown
}

export interface ExampleOperation {
  readonly operationId: string
  readonly parameters?: readonly { name: string; in: string }[]
}

type Paths = Readonly<Record<string, Readonly<Record<string, ExampleOperation>>>>
type Fetch = (path: string, init: RequestInit) => Promise<Response>

/** For each operation that issues a value: its placeholder, and the response field that holds it. */
const ISSUED_VALUES: Readonly<Record<string, readonly [placeholder: string, field: string] | undefined>> = {
  createTopic: ['$topicId', 'topicId'],
  beginTransaction: ['$transaction', 'transaction'],
  receive: ['$receipt', 'receipt'],
  createKey: ['$key', 'id'],
  putWebhook: ['$secret', 'url'],
}

export class ExampleSession {
  readonly #operations = new Map<string, ExampleOperation & { path: string; method: string }>()
  readonly #fetch: Fetch
  readonly #key: string | undefined
  readonly #issued = new Map<string, string>()
  #batches: Uint8Array = new Uint8Array(0)

  /** `paths` is the field of that name in the OpenAPI document. */
  constructor(paths: Paths, fetch: Fetch, key?: string) {
    this.#fetch = fetch
    this.#key = key
    for (const [path, methods] of Object.entries(paths)) {
      for (const [method, operation] of Object.entries(methods))
        this.#operations.set(operation.operationId, { ...operation, path, method: method.toUpperCase() })
    }
  }

  /** Sends the preparations and the request. Throws if one of them fails. */
  async send(id: string, { before = [], parameters, body }: ExampleRequest): Promise<OperationExample> {
    for (const preparation of before) await this.send(...preparation)
    const template = JSON.stringify({ parameters, body })
    const request = JSON.parse(template.replace(/\$\w+/g, (name) => this.#issued.get(name) ?? name)) as ExampleRequest
    const reply = await this.#request(id, request)
    if (!reply.ok) throw new Error(`${id} failed with status ${reply.status}: ${await reply.text()}`)
    const response = await this.#read(reply)
    const issued = ISSUED_VALUES[id]
    if (issued !== undefined) {
      const value = new RegExp(`"${issued[1]}":"([^"]+)"`).exec(JSON.stringify(response))
      if (value !== null) this.#issued.set(issued[0], basename(value[1]))
    }
    return { ...request, status: reply.status, response }
  }

  #request(id: string, { parameters = {}, body }: ExampleRequest): Promise<Response> {
    const { path: template, method, parameters: declared = [] } = this.#operations.get(id)!
    let path = template
    const query = new URLSearchParams()
    const headers = new Headers(this.#key === undefined ? {} : { authorization: `Bearer ${this.#key}` })
    for (const [name, value] of Object.entries(parameters)) {
      const location = declared.find((one) => one.name === name)!.in
      if (location === 'path') path = path.replace(`{${name}}`, String(value))
      else if (location === 'query') query.set(name, String(value))
      else headers.set(name, String(value))
    }
    const init: RequestInit = { method, headers }
    if (body !== undefined) {
      const isBinary = body === BINARY_BODY_PLACEHOLDER
      headers.set('content-type', isBinary ? 'application/vnd.naru.batch' : 'application/json')
      init.body = isBinary ? this.#batches : JSON.stringify(body)
    }
    return this.#fetch(`${path}?${query.toString()}`, init)
  }

  async #read(reply: Response): Promise<unknown> {
    const type = reply.headers.get('content-type') ?? ''
    if (type.startsWith('text/event-stream')) return firstRecordsEvent(reply)
    const bytes = await reply.bytes()
    const text = Buffer.from(bytes).toString()
    if (text === '') return undefined
    if (type.startsWith('text/')) return text
    if (type.includes('json')) return JSON.parse(type.includes('ndjson') ? text.trim().split('\n')[0] : text)
    this.#batches = bytes
    return BINARY_BODY_PLACEHOLDER
  }
}

async function firstRecordsEvent(reply: Response): Promise<unknown> {
  let text = ''
  for await (const chunk of reply.body!) {
    text += Buffer.from(chunk).toString()
    const data = /^data: (\{"type":"records".*)\n/m.exec(text)
    if (data !== null) return JSON.parse(data[1])
  }
  throw new Error(`the stream ended without records: ${text}`)
}

/** Returns the paths of the fields in `documented` that `actual` lacks or has with another type. */
export function missingFields(path: string, documented: unknown, actual: unknown): string[] {
  if (typeof documented !== typeof actual || (documented === null) !== (actual === null)) return [path]
  if (typeof documented !== 'object' || documented === null) return []
  return Object.entries(documented).flatMap(([name, value]) =>
    missingFields(`${path}.${name}`, value, (actual as Record<string, unknown>)[name]),
  )
}
