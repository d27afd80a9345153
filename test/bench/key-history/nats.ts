// Runs the same reads on a JetStream stream that has a subject for each key. Each read creates a consumer with a
// subject filter.

import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { createInterface } from 'node:readline'
import { findFreePort } from '../../support/free-port.ts'
import { waitFor } from '../runner/processes.ts'
import { type Column, keyAt, measureKeyReads, VALUE } from './workload.ts'

const PUBLISH_RECORDS = 1_000

/** A minimal client, for payloads of one line. */
class NatsConnection {
  readonly pid: number
  readonly #socket: Socket
  readonly #lines: AsyncIterator<string, string>

  constructor(pid: number, socket: Socket) {
    this.pid = pid
    this.#socket = socket
    this.#lines = createInterface({ input: socket, crlfDelay: Infinity })[Symbol.asyncIterator]() as never
    socket.write('CONNECT {"verbose":false}\r\nSUB inbox 1\r\n')
  }

  /** Asks for a reply to the last message only. */
  publish(subjects: readonly string[], payload: string): void {
    const replyTo = (i: number): string => (i === subjects.length - 1 ? ' inbox' : '')
    this.#socket.write(
      subjects.map((subject, i) => `PUB ${subject}${replyTo(i)} ${payload.length}\r\n${payload}\r\n`).join(''),
    )
  }

  async receive(): Promise<string> {
    for (;;) {
      const { value: line } = await this.#lines.next()
      if (line.startsWith('MSG')) return (await this.#lines.next()).value
      if (line === 'PING') this.#socket.write('PONG\r\n')
    }
  }

  async call<Reply>(operation: string, body?: object): Promise<Reply> {
    this.publish([`$JS.API.${operation}`], body === undefined ? '' : JSON.stringify(body))
    const reply = await this.receive()
    if (reply.includes('"error"')) throw new Error(reply)
    return JSON.parse(reply) as Reply
  }
}

export async function withNats<Result>(
  binary: string,
  data: string,
  run: (nats: NatsConnection) => Promise<Result>,
): Promise<Result> {
  const port = findFreePort()
  await using server = Bun.spawn([binary, '-js', '-sd', data, '-a', '127.0.0.1', '-p', String(port)], {
    stderr: 'ignore',
  })
  const socket = await waitFor('NATS', () => {
    const attempt = connect({ port, host: '127.0.0.1', noDelay: true })
    return once(attempt, 'connect').then(
      () => attempt,
      () => null,
    )
  })
  try {
    return await run(new NatsConnection(server.pid, socket))
  } finally {
    socket.destroy()
  }
}

export async function fillStream(nats: NatsConnection, records: number): Promise<void> {
  await nats.call('STREAM.CREATE.history', { name: 'history', subjects: ['history.*'], storage: 'file' })
  for (let from = 0; from < records; from += PUBLISH_RECORDS) {
    nats.publish(
      Array.from({ length: PUBLISH_RECORDS }, (_, i) => `history.${keyAt(from + i, records)}`),
      VALUE,
    )
    await nats.receive()
  }
}

export function measureSubjects(nats: NatsConnection): Promise<Column> {
  return measureKeyReads(nats.pid, async (key) => {
    const config = { filter_subject: `history.${key}`, ack_policy: 'none', mem_storage: true }
    const { name, num_pending: count } = await nats.call<{ name: string; num_pending: number }>(
      'CONSUMER.CREATE.history',
      { stream_name: 'history', config },
    )
    if (count > 0) nats.publish([`$JS.API.CONSUMER.MSG.NEXT.history.${name}`], String(count))
    for (let i = 0; i < count; i++) await nats.receive()
    await nats.call(`CONSUMER.DELETE.history.${name}`)
    return count
  })
}
