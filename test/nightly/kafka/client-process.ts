// Drives the programs in clients/, each of which wraps Kafka clients at their default settings.
//
// - `produce TOPIC CODEC` reads lines of `key value header`. An empty line makes it flush and print `flushed`.
// - `consume TOPIC GROUP` prints lines of `partition offset key value header`. At the value `end`, it commits and exits.
// - `follow TOPIC GROUP` also prints lines of `position offset`, and reads only committed records, if the client can.
//   An offset that is out of range makes it skip to the end.
//
// Fields are hexadecimal, or `-` for null. The header is named `h`.

import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { Readable } from 'node:stream'
import { waitUntil } from '../../support/broker-process.ts'
import { JAVA, PYTHON, TOOLS } from './tools.ts'

export const PYTHON_CLIENTS = [PYTHON, join(import.meta.dir, 'clients/python_clients.py')]
const GO_CLIENTS = join(TOOLS, 'go/clients')

export const CLIENTS = {
  Java: [...JAVA, 'JavaClient'],
  librdkafka: [...PYTHON_CLIENTS, 'librdkafka'],
  'kafka-python': [...PYTHON_CLIENTS, 'kafka_python'],
  aiokafka: [...PYTHON_CLIENTS, 'aiokafka'],
  'franz-go': [GO_CLIENTS, 'franz-go'],
  Sarama: [GO_CLIENTS, 'sarama'],
  'kafka-go': [GO_CLIENTS, 'kafka-go'],
  KafkaJS: ['node', join(import.meta.dir, 'clients/kafkajs.mjs')],
}
export type ClientName = keyof typeof CLIENTS

/** With `KAFKA_CA`, a client uses TLS and sends `NARU_KEY` with SASL. */
export type ClientEnvironment = { KAFKA_BROKERS: string; KAFKA_CA?: string; NARU_KEY?: string }

export function recordLine(key: string | null, value: string | null, header = 'h'): string {
  return [key, value, header].map((field) => (field === null ? '-' : Buffer.from(field, 'latin1').toHex())).join(' ')
}

export class ClientProcess {
  readonly lines: string[] = []
  readonly #child: Bun.Subprocess<'pipe', 'pipe', 'pipe'>
  readonly #errors: Promise<string>
  #hasEnded = false

  constructor(command: readonly string[], environment: ClientEnvironment) {
    this.#child = Bun.spawn([...command], { env: { ...process.env, ...environment }, stdin: 'pipe', stderr: 'pipe' })
    this.#errors = this.#child.stderr.text()
    createInterface(Readable.from(this.#child.stdout))
      .on('line', (line) => this.lines.push(line))
      .on('close', () => (this.#hasEnded = true))
  }

  /** Resolves when a producer has flushed the records. */
  async send(records: readonly string[]): Promise<void> {
    const count = this.lines.length
    await this.#child.stdin.write(`${records.join('\n')}\n\n`)
    await this.until(() => this.lines.includes('flushed', count))
  }

  /** Like `waitUntil`, but fails as soon as the process ends. */
  async until(isTrue: () => boolean | Promise<boolean>): Promise<void> {
    let isReached = false as boolean
    await waitUntil(async () => (isReached = await isTrue()) || this.#hasEnded).catch(() => this.#child.kill('SIGKILL'))
    if (!isReached && !(await isTrue()))
      throw new Error(`the client stopped after ${this.lines.length} lines: ${await this.#errors}`)
  }

  /** Closes the input, and returns the output once the process has succeeded. */
  async finish(): Promise<string[]> {
    await this.#child.stdin.end()
    await this.until(() => this.#hasEnded)
    if ((await this.#child.exited) !== 0) throw new Error(`the client failed: ${await this.#errors}`)
    return this.lines
  }

  async stop(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    this.#child.kill(signal)
    await this.until(() => this.#hasEnded)
  }

  [Symbol.dispose](): void {
    this.#child.kill('SIGKILL')
  }
}
