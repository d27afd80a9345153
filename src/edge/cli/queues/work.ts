// `naru work TOPIC --queue Q -- command`: runs a command once for each record in a queue.
//
// The command receives the value on standard input and the record's metadata in environment variables. Exit code 0
// acknowledges the record. Any other code causes a retry, with the last line of standard error as the reason. The
// command's output is passed through.

import { type Command, InvalidArgumentError } from 'commander'
import { type Job, Worker } from '../../../client/index.ts'
import { escapeControlChars } from '../../../core/base/index.ts'
import { CommandError } from '../output.ts'
import { ApiClient, type ApiClientOptions } from '../api-client.ts'
import { addConnectionOptions } from '../remote-command.ts'
import { queuePath } from './queue.ts'

interface WorkOptions extends ApiClientOptions {
  queue: string
  concurrency: number
}

/** Number of trailing characters of standard error that are buffered to find its last line. */
const STDERR_TAIL_CHARS = 4_096
/**
 * How long to wait for standard error to close after a command fails. A background process started by the command may
 * keep it open indefinitely.
 */
const STDERR_DRAIN_TIMEOUT_MS = 1_000

export function addWorkCommand(program: Command): void {
  const command = program
    .command('work <topic> <command...>')
    .description('run a command for each record in a queue; creates the queue if it does not exist')
    .requiredOption('--queue <queue>', 'queue name')
    .option('--concurrency <number>', 'number of commands to run in parallel', parseConcurrency, 1)
  addConnectionOptions(command)
    .addHelpText(
      'after',
      `
The command receives the record value on standard input, and the environment
variables NARU_KEY, NARU_ATTEMPT, NARU_TOPIC, NARU_PARTITION, NARU_OFFSET and
NARU_HEADERS (JSON). Exit code 0 acknowledges the record. Any other exit code
counts as a failed attempt, with the last line of standard error as the reason.

Example:
  naru work mail --queue send --concurrency 4 -- ./send-mail.sh`,
    )
    .action(work)
}

async function work(topic: string, command: string[], options: WorkOptions): Promise<void> {
  const { queue, concurrency } = options
  const remote = new ApiClient(options)
  await remote.call('PUT', queuePath(topic, queue), {})
  const onFailed = (error: unknown, { partition, offset, attempt }: Job): void => {
    const why = error instanceof Error ? error.message : String(error)
    process.stderr.write(`naru: ${topic}/${partition}/${offset}, attempt ${attempt}: ${escapeControlChars(why)}\n`)
  }
  // Pass the value to the command as stored, without parsing it. Only JSON strings are unquoted.
  const parse = (json: string): string => (json.startsWith('"') ? (JSON.parse(json) as string) : json)
  const worker = new Worker({
    brokers: remote.bases,
    ...(remote.key && { key: remote.key }),
    topic,
    queue,
    concurrency,
    parse,
    onFailed,
  })
  const stop = (): void => void worker.close()
  process.on('SIGINT', stop)
  process.on('SIGTERM', stop)
  await worker.run((job, signal) => run(command, job, signal))
}

/**
 * Runs the command for one record and rejects if it fails. The process is killed if the worker loses the record's
 * lease.
 */
async function run(command: readonly string[], job: Job, signal: AbortSignal): Promise<void> {
  const { topic, partition, offset, attempt, key, value, headers = {} } = job
  const keyText = typeof key === 'string' ? key : key === undefined ? '' : key.toBase64()
  const input = value instanceof Uint8Array ? value : new TextEncoder().encode(typeof value === 'string' ? value : '')
  let running: Bun.Subprocess<Uint8Array, 'inherit', 'pipe'>
  try {
    running = Bun.spawn([...command], {
      stdin: input,
      stdout: 'inherit',
      stderr: 'pipe',
      signal,
      env: {
        ...process.env,
        NARU_TOPIC: topic,
        NARU_PARTITION: String(partition),
        NARU_OFFSET: String(offset),
        NARU_ATTEMPT: String(attempt),
        NARU_KEY: keyText,
        NARU_HEADERS: JSON.stringify(headers),
      },
    })
  } catch (error) {
    throw new CommandError(`cannot run ${command[0]}: ${error instanceof Error ? error.message : String(error)}`)
  }
  const stderrTail = { latest: '' }
  const ended = forwardStderr(running.stderr, stderrTail).catch(() => {})
  const code = await running.exited
  if (code === 0) return
  await Promise.race([ended, Bun.sleep(STDERR_DRAIN_TIMEOUT_MS)])
  const last = stderrTail.latest.trimEnd().split('\n').at(-1)!.trim()
  throw new CommandError(last === '' ? `exit code ${code}` : last)
}

/** Forwards the command's standard error and keeps its tail in `stderrTail.latest`. */
async function forwardStderr(stream: ReadableStream<Uint8Array>, stderrTail: { latest: string }): Promise<void> {
  const decoder = new TextDecoder()
  for await (const bytes of stream) {
    process.stderr.write(bytes)
    stderrTail.latest = (stderrTail.latest + decoder.decode(bytes, { stream: true })).slice(-STDERR_TAIL_CHARS)
  }
}

function parseConcurrency(text: string): number {
  const number = Number(text)
  if (!/^[0-9]{1,4}$/.test(text) || number < 1 || number > 1_000)
    throw new InvalidArgumentError('Expected an integer from 1 to 1000.')
  return number
}
