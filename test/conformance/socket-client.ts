// A WebSocket client that validates every sent and received message against the broker's /asyncapi.json.

import { expect } from 'bun:test'
import { z } from 'zod'
import { pollUntilTrue } from '../support/broker-process.ts'
import { sendGet } from './client.ts'
import type { ConformanceTarget } from './target.ts'

const RECEIVE_TIMEOUT_MS = 10_000

export interface WebSocketTestMessage {
  readonly op: string
  readonly [member: string]: unknown
}

type Direction = 'said' | 'heard'
type Schema = Exclude<Parameters<typeof z.fromJSONSchema>[0], boolean>

interface Channel {
  readonly messages: Readonly<Record<string, { readonly payload: Schema }>>
}

/** The WebSocket message schemas from the served AsyncAPI document. */
export class WebSocketSchemas {
  readonly #shapes: Readonly<Record<Direction, ReadonlyMap<string, z.ZodType>>>

  private constructor(channels: Readonly<Record<Direction, Channel>>, schemas: Readonly<Record<string, Schema>>) {
    // An op may have several variants, each documented as a separate message.
    const shapesOf = ({ messages }: Channel): Map<string, z.ZodType> => {
      const shapes = new Map<string, z.ZodType>()
      for (const { payload } of Object.values(messages)) {
        const op = opOf(payload)
        const shape = z.fromJSONSchema({ ...payload, $defs: schemas })
        shapes.set(op, shapes.get(op)?.or(shape) ?? shape)
      }
      return shapes
    }
    this.#shapes = { said: shapesOf(channels.said), heard: shapesOf(channels.heard) }
  }

  static async of(target: ConformanceTarget): Promise<WebSocketSchemas> {
    const { text } = await sendGet(target, '/asyncapi.json')
    // Drop `not`, which zod does not support. The document uses it to allow at most one key field per record.
    const readable = (name: string, value: unknown): unknown => (name === 'not' ? undefined : value)
    const { channels, components } = JSON.parse(text.replaceAll('#/components/schemas/', '#/$defs/'), readable) as {
      channels: Record<Direction, Channel>
      components: { schemas: Record<string, Schema> }
    }
    return new WebSocketSchemas(channels, components.schemas)
  }

  ops(direction: Direction): string[] {
    return [...this.#shapes[direction].keys()].sort()
  }

  /** Returns the message's schema violations, or an empty list if it is valid. */
  validate(direction: Direction, message: WebSocketTestMessage): readonly unknown[] {
    const shape = this.#shapes[direction].get(message.op)
    if (shape === undefined) return [`${message.op} is not documented`]
    return shape.safeParse(message).error?.issues ?? []
  }
}

function opOf({ properties }: Schema): string {
  const { const: only, enum: choices } = properties!['op'] as { const?: string; enum?: string[] }
  return only ?? choices![0]
}

export class ValidatingSocketClient {
  readonly heard: WebSocketTestMessage[] = []
  /** The ops of all messages sent (`said`) and received (`heard`). */
  readonly seen = { said: new Set<string>(), heard: new Set<string>() }
  closeCode: number | null = null
  readonly #faults: unknown[] = []
  readonly #document: WebSocketSchemas
  readonly #socket: WebSocket

  private constructor(port: number, document: WebSocketSchemas) {
    this.#document = document
    this.#socket = new WebSocket(`ws://127.0.0.1:${port}/v1/ws`, 'naru.v1.json')
    this.#socket.addEventListener('message', ({ data }) => {
      const message = JSON.parse(String(data)) as WebSocketTestMessage
      this.#check('heard', message)
      this.heard.push(message)
    })
    this.#socket.addEventListener('close', ({ code }) => {
      this.closeCode = code
    })
  }

  /** Connects and resolves after the `welcome` message has arrived. */
  static async open(target: ConformanceTarget, port = target.port): Promise<ValidatingSocketClient> {
    const client = new ValidatingSocketClient(port, await WebSocketSchemas.of(target))
    await client.next('welcome')
    return client
  }

  send(op: WebSocketTestMessage): void {
    this.#check('said', op)
    this.#socket.send(JSON.stringify(op))
  }

  /** Sends a message after asserting that it violates the document. */
  sendInvalid(value: WebSocketTestMessage): void {
    expect([value, this.#document.validate('said', value).length > 0]).toEqual([value, true])
    this.#socket.send(JSON.stringify(value))
  }

  /** Waits for the next matching message with this op and discards the messages before it. */
  async next(op: string, fits: (message: WebSocketTestMessage) => boolean = () => true): Promise<WebSocketTestMessage> {
    const find = (): number => this.heard.findIndex((message) => message.op === op && fits(message))
    const isDone = (): Promise<boolean> => Promise.resolve(find() >= 0 || this.closeCode !== null)
    await pollUntilTrue(Date.now() + RECEIVE_TIMEOUT_MS, isDone).catch(() => {})
    const found = find()
    if (found < 0) throw new Error(`no ${op}, closed ${this.closeCode}, heard ${JSON.stringify(this.heard)}`)
    return this.heard.splice(0, found + 1).at(-1)!
  }

  /** Closes the socket and fails the test if any message violated the document. */
  end(): void {
    this.#socket.close()
    expect(this.#faults).toEqual([])
  }

  #check(direction: Direction, message: WebSocketTestMessage): void {
    this.seen[direction].add(message.op)
    const issues = this.#document.validate(direction, message)
    if (issues.length > 0) this.#faults.push({ direction, message, issues })
  }
}
