// naru produce TOPIC: turns lines of standard input into records and sends them in batches as they come. It waits for a broker that is
// away, and stores each line once. The first line or batch that cannot be stored ends the command.

import { type Command, Option } from 'commander'
import { NaruError, Producer } from '../../../client/index.ts'
import { problemOfFault } from '../../wire/index.ts'
import { durationOf } from '../operate/duration.ts'
import { CommandFailed, exitCodeAfter, Misused, printJson, Progress, QUIET, sumUp } from '../output.ts'
import { KEY_FILE, Remote, SERVER_DEFAULT } from '../remote.ts'
import { LineRecords } from './line-records.ts'
import { type LaterOptions, produceLater } from './produce-later.ts'
import { inputText, upload } from './produce-upload.ts'
import { produceWhole } from './produce-whole.ts'

interface ProduceOptions extends LaterOptions {
  idempotencyKey?: string
  transaction?: boolean
}

const FORMATS = ['text', 'ndjson', 'record']
/** How much input is parsed before the command waits for room. So few lines fit into it that all may wait inside the producer. */
const SLICE_BYTES = 8 * 1024
/** How often the progress line is drawn, also while nothing moves. */
const PROGRESS_MS = 250

export function addProduceCommand(program: Command): void {
  program
    .command('produce <topic>')
    .description('produce the lines of standard input')
    .option(
      '--format <format>',
      'text: a raw value a line · ndjson: a JSON value a line · record: a whole record a line',
      'text',
    )
    .option('--key-pointer <pointer>', 'take the key from each JSON value, such as /user/id')
    .option('--tag-pointer <pointer>', 'take a tag from each JSON value')
    .option('--delay <duration>', 'deliver the records after so long, such as 10m')
    .option('--at <time>', 'deliver the records then, such as 2026-12-24T08:00:00Z')
    .option('--schedule-id <id>', 'names the one record that is delivered later: the same again takes its place')
    .option('--ttl <duration>', 'readers get the records for so long', durationOf)
    .option('--idempotency-key <key>', 'repeat the same command with the same key and nothing is doubled')
    .option('--transaction', 'all lines are read, once the input has ended, or none; within 15 minutes')
    .addOption(
      new Option(
        '--acks <acks>',
        'who has a record when it counts as kept: all replicas in sync, the leader, or nobody',
      )
        .choices(['all', '1', '0'])
        .default('all'),
    )
    .option('--server <url>', 'the broker', SERVER_DEFAULT)
    .option(...KEY_FILE)
    .option('--json', 'print the result as JSON')
    .option(...QUIET)
    .addHelpText(
      'after',
      '\nExamples:\n  tail -f app.log | naru produce log\n  naru produce orders --key-pointer /customer < orders.ndjson',
    )
    .action((topic: string, options: ProduceOptions) => produce(topic, options))
}

async function produce(topic: string, given: ProduceOptions): Promise<void> {
  const points = given.keyPointer !== undefined || given.tagPointer !== undefined
  const options = points && given.format === 'text' ? { ...given, format: 'ndjson' } : given
  if (!FORMATS.includes(options.format)) throw new Misused(`--format is one of ${FORMATS.join(', ')}`)
  if (points && options.format === 'record') throw new Misused('a record names its key and tags itself: no pointers')
  const isLater = options.delay !== undefined || options.at !== undefined
  if (!isLater && options.scheduleId !== undefined) throw new Misused('--schedule-id goes with --delay or --at')
  if (isLater && options.idempotencyKey !== undefined)
    throw new Misused('records that are delivered later have no idempotency key')
  const isWhole = options.transaction === true
  const hasKey = options.idempotencyKey !== undefined
  if (isWhole && (isLater || hasKey))
    throw new Misused('--transaction does not go with --delay, --at or --idempotency-key')
  if ((isWhole || isLater) && options.acks !== 'all')
    throw new Misused('--transaction, --delay and --at need --acks all')
  if (hasKey && options.acks === '0')
    throw new Misused('with --acks 0 there is no result to repeat: leave out --idempotency-key')
  if (isWhole) return produceWhole(topic, options)
  if (isLater) return produceLater(topic, options)
  if (options.idempotencyKey !== undefined) return upload(topic, options.idempotencyKey, options)
  const producing = new Producing(topic, options, await recordBytesMax(topic, options))
  await producing.run()
}

/** Sends no record. Finds out whether the broker takes records for the topic, which this may create, and how large they may be. */
async function recordBytesMax(topic: string, options: ProduceOptions): Promise<number> {
  const remote = new Remote(options)
  const path = `/v1/topics/${encodeURIComponent(topic)}`
  const headers = { 'content-type': 'application/octet-stream' }
  await remote.send(`${path}/records?split=lines`, { method: 'POST', body: '', headers })
  const { config } = await remote.call<{ config: { recordBytesMax: { value: number } } }>('GET', path)
  return config.recordBytesMax.value
}

/** The part of a stream's reader that is used; readers of Bun and of the standard differ in the rest. */
interface Chunks {
  read(): Promise<{ done: boolean; value?: Uint8Array | undefined }>
}

/**
 * One run of the command: reads, parses, sends, and tells the result. What was sent is never taken back, so after a failure it says how
 * many records are kept, and whether more of them may be.
 */
class Producing {
  readonly #topic: string
  readonly #options: ProduceOptions
  readonly #producer: Producer
  readonly #lines: LineRecords
  readonly #progress = new Progress()
  readonly #startedAtMs = performance.now()
  #readBytes = 0
  #failure: string | null = null
  /** A batch was sent whose outcome is not known. */
  #isUncertain = false
  /** Resolves when the latest record that had to wait has room. */
  #room: Promise<void> | undefined

  constructor(topic: string, options: ProduceOptions, recordBytes: number) {
    this.#topic = topic
    this.#options = options
    const { bases, key } = new Remote(options)
    this.#producer = new Producer({
      brokers: bases,
      ...(key && { key }),
      acks: options.acks,
      createTopics: false,
      onError: (error) => this.#failed(error),
    })
    const { ttl: ttlMs } = options
    this.#lines = new LineRecords(options, recordBytes, (record) => {
      const room = this.#producer.add(topic, ttlMs === undefined ? record : { ttlMs, ...record })
      if (room !== undefined) this.#room = room.catch((error: unknown) => this.#failed(error))
    })
  }

  async run(): Promise<void> {
    const reader = Bun.stdin.stream().getReader()
    // After a signal, what was read is still sent. A second signal ends the process at once.
    let signal: NodeJS.Signals | null = null
    const stop = (received: NodeJS.Signals): void => {
      signal = received
      reader.cancel().catch(() => {})
    }
    process.once('SIGINT', stop)
    process.once('SIGTERM', stop)
    const timer = setInterval(() => this.#show(), PROGRESS_MS)
    try {
      await this.#read(reader)
      await this.#producer.flush().catch((error: unknown) => this.#failed(error))
      await this.#producer.close()
    } finally {
      clearInterval(timer)
      this.#progress.end()
      reader.cancel().catch(() => {})
    }
    await this.#tell()
    if (signal !== null) process.exitCode = exitCodeAfter(signal)
  }

  /** Reads until the input ends or the first failure. The stream hands out chunks as large as it likes; they are taken in slices. */
  async #read(reader: Chunks): Promise<void> {
    for (;;) {
      const { done, value } = await reader.read()
      for (let at = 0; value !== undefined && at < value.length; at += SLICE_BYTES) {
        if (!(await this.#take(value.subarray(at, at + SLICE_BYTES)))) return
      }
      if (done) {
        this.#check(this.#lines.end())
        return
      }
    }
  }

  /** Returns false when no more input should be read. */
  async #take(slice: Uint8Array): Promise<boolean> {
    this.#readBytes += slice.length
    this.#check(this.#lines.push(slice))
    this.#show()
    if (this.#room !== undefined) await this.#room
    this.#room = undefined
    return this.#failure === null
  }

  /** Only the first failure is told: what follows it is mostly its consequence. */
  #check(fault: ReturnType<LineRecords['push']>): void {
    if (fault !== null) this.#failure ??= problemOfFault(fault).detail
  }

  #failed(error: unknown): void {
    if (!(error instanceof NaruError)) throw error
    this.#failure ??= error.problem?.detail ?? error.message
    if (error.outcome !== 'none') this.#isUncertain = true
  }

  #show(): void {
    this.#progress.show(() => {
      const { recordsKept, recordsFailed, repeats } = this.#producer.metrics
      const rate = Math.round(recordsKept / ((performance.now() - this.#startedAtMs) / 1000))
      const errors = `${repeats === 0 ? '' : `  ${repeats} repeats`}${recordsFailed === 0 ? '' : `  ${recordsFailed} lost`}`
      return `${recordsKept} records  ${rate} records/s  ${inputText(this.#readBytes, this.#startedAtMs)}${errors}`
    })
  }

  /**
   * The result on standard output with `--json`, otherwise a line on standard error. Throws when there was a failure, for the exit code.
   */
  async #tell(): Promise<void> {
    const { recordsKept: count, recordsFailed, requests, repeats } = this.#producer.metrics
    const error = this.#failure
    if (this.#options.json === true) {
      const result = { done: error === null, topic: this.#topic, count, failed: recordsFailed, requests, repeats }
      await printJson(error === null ? result : { ...result, error })
    }
    if (error !== null) {
      const fate = this.#isUncertain ? 'may be' : 'are not'
      const failed = recordsFailed === 0 ? '' : `, ${recordsFailed} ${fate}`
      throw new CommandFailed(`${error} (${count} records are kept${failed})`)
    }
    if (this.#options.json === true) return
    sumUp(`${count} records ${this.#options.acks === '0' ? 'sent to' : 'kept in'} ${this.#topic}`)
  }
}
