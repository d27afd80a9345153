// Replays one case against a broker, and compares what two versions did with it.

import type { BrokerProcess } from '../../support/broker-process.ts'
import type { Bytes, Case, CliStep, HttpStep } from './corpus.ts'

export interface Target {
  readonly broker: BrokerProcess
  readonly binary: string
}

interface StepResult {
  /** The HTTP status or the exit code. */
  readonly status: number
  readonly isAccepted: boolean
  readonly mediaType?: string | undefined
  /** The lines of the response or of standard output. JSON lines are parsed. */
  readonly lines: readonly unknown[]
}

export interface Outcome {
  readonly results: readonly StepResult[]
  /** The records that the topic holds afterwards, as the broker formats them, without their append times. */
  readonly stored: string
}

/** Fields that contain message text, or that differ between two runs of one version. Only their types are compared. */
const VARYING_FIELD =
  /^(detail|title|message|hint|id|topicId|routing|cursor|before|etag|leaderEpoch|partitionEpoch|receipt|instance|requestId|\w+At|at|timestamp|leasedUntil)$/
/** Fields that contain the user's data, in which an added field is a difference too. */
const USER_FIELDS = ['value', 'headers']

export async function replay({ steps }: Case, topic: string, target: Target): Promise<Outcome> {
  const { broker } = target
  await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  const results: StepResult[] = []
  for (const step of steps)
    results.push(await ('args' in step ? runCommand(step, topic, target) : send(step, topic, target)))
  const response = await fetch(`${broker.url}/v1/topics/${topic}/records?format=record&maxBytes=8MiB`, {
    headers: { accept: 'application/x-ndjson' },
  })
  if (!response.ok) throw new Error(`cannot read ${topic}: ${await response.text()}`)
  return { results, stored: (await response.text()).replaceAll(/"(\w+At|timestamp)":\d{13}/g, '"$1":0') }
}

async function send(
  { method, path, headers = {}, body }: HttpStep,
  topic: string,
  { broker }: Target,
): Promise<StepResult> {
  // With a string as the body, `fetch` would add a media type.
  const bytes: Bytes | undefined = typeof body === 'string' ? Buffer.from(body.replaceAll('TOPIC', topic)) : body
  const response = await fetch(broker.url + path.replaceAll('TOPIC', topic), { method, headers, body: bytes as never })
  const mediaType = response.headers.get('content-type')?.split(';')[0]
  return { status: response.status, isAccepted: response.ok, mediaType, lines: parseLines(await response.text()) }
}

async function runCommand({ args, input }: CliStep, topic: string, { broker, binary }: Target): Promise<StepResult> {
  const child = Bun.spawn([binary, ...args.map((arg) => arg.replace('TOPIC', topic)), '--server', broker.url], {
    stdin: input === undefined ? 'ignore' : Buffer.from(input),
    stderr: 'ignore',
  })
  const [out, status] = await Promise.all([child.stdout.text(), child.exited])
  return { status, isAccepted: status === 0, lines: parseLines(out) }
}

function parseLines(text: string): unknown[] {
  try {
    return [JSON.parse(text)]
  } catch {
    return text.includes('\n') ? text.split('\n').flatMap(parseLines) : [text]
  }
}

/**
 * Returns the first difference that a program written for the release could notice, or null if there is none. Added
 * fields are not differences, and neither is accepting a request that the release rejected as invalid.
 */
export function findDifference(released: Outcome, current: Outcome, isCorrected: Excuse = () => false): string | null {
  for (const [i, before] of released.results.entries()) {
    const now = current.results[i]
    if ([400, 415, 422].includes(before.status) && now.isAccepted) return null
    const difference = compare(before, now, `step ${i + 1}`, isCorrected)
    if (difference !== null) return difference
  }
  return released.stored === current.stored ? null : describe('stored', released.stored, current.stored)
}

/** Returns true for a changed value that is known. The comparison then continues, so that it hides no other difference. */
type Excuse = (difference: string) => boolean

function compare(before: unknown, now: unknown, path: string, isCorrected: Excuse): string | null {
  if (typeof before !== 'object' || typeof now !== 'object' || before === null || now === null)
    return before === now || isCorrected(describe(path, before, now)) ? null : describe(path, before, now)
  if (Array.isArray(before) && before.length !== (now as unknown[]).length) return describe(path, before, now)
  for (const [name, value] of Object.entries(before)) {
    const other = (now as Record<string, unknown>)[name]
    const at = `${path}.${name}`
    if (VARYING_FIELD.test(name) && typeof value === typeof other) continue
    if (USER_FIELDS.includes(name) && !Bun.deepEquals(value, other)) return describe(at, value, other)
    const difference = USER_FIELDS.includes(name) ? null : compare(value, other, at, isCorrected)
    if (difference !== null) return difference
  }
  return null
}

function describe(path: string, before: unknown, now: unknown): string {
  const show = (value: unknown): string => String(JSON.stringify(value)).slice(0, 400)
  return `${path}: ${show(before)} became ${show(now)}`
}
