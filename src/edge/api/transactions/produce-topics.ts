// POST /v1/records: runs a transaction in a single request. It atomically writes records to several topics and commits
// the offsets of a consumer group.

import { z } from '@hono/zod-openapi'
import { isInternalName, isName, limits } from '../../../core/base/index.ts'
import type { Broker } from '../../../core/broker/index.ts'
import {
  LateTransaction,
  type OneShotOutcome,
  type OffsetsRefusal,
  runOneShot,
} from '../../../core/transactions/index.ts'
import { type ProduceOutcome, ProduceSession } from '../../../core/produce/index.ts'
import type { ProduceRefusal } from '../../../core/contracts/index.ts'
import type { Caller } from '../../auth/index.ts'
import {
  readShape,
  keptMembers,
  openTopicsBody,
  Problem,
  problemOf,
  problemOfFault,
  readTopicsRecords,
  requestKeyOf,
  SizeCheck,
} from '../../wire/index.ts'
import { problemOfGroup, TransactionOffsets, givenOffsets } from '../groups/index.ts'
import {
  jsonText,
  problemAnswer,
  declaredBytes,
  mediaTypeOf,
  type Call,
  type DataPath,
  Query,
  traceHeaders,
} from '../../http/index.ts'
import { REPLAYED } from '../records/index.ts'

const TIMEOUT_MS = 15_000
const WithOffsets = z.strictObject({ offsets: TransactionOffsets })

/** The destination of some of the request's records: a topic, or one partition if the records specify it. */
interface Part {
  readonly topic: string
  readonly partition: number | null
  session: ProduceSession | null
}

/** The destinations of one request, in order of first appearance. */
class Parts {
  readonly all: Part[] = []
  readonly #byName = new Map<string, Part>()

  of(topic: string, partition: number | null): Part {
    const name = partition === null ? topic : `${topic}/${partition}`
    let part = this.#byName.get(name)
    if (part === undefined) {
      part = { topic, partition, session: null }
      this.#byName.set(name, part)
      this.all.push(part)
    }
    return part
  }
}

export async function produceTopics(path: DataPath, call: Call): Promise<Response> {
  const declared = declaredBytes(call.headers['content-length'])
  const asked = readAsked(call, path.broker)
  if (asked instanceof Problem) return path.bodies.refuse(call.request, declared, asked)
  const share = path.room.share()
  try {
    const body = await path.bodies.whole(call.request, declared, path.bodies.requestBytesMax, share)
    if (body instanceof Problem) return await path.bodies.refuse(call.request, declared, body)
    call.caller.allowance?.take('produceBytes', body.length)
    return await run(path.broker, call.caller, body, asked)
  } finally {
    share.end()
  }
}

interface Asked {
  readonly timeoutMs: number
  readonly keyHash: string | null
  /** Encoded trace headers that are added to every record of the request. */
  readonly headers: Uint8Array | undefined
}

function readAsked({ caller, headers, queryText }: Call, { codec }: Broker): Asked | Problem {
  const contentType = headers['content-type']
  if (contentType !== undefined && mediaTypeOf(contentType) !== 'application/json') {
    return new Problem('unsupported-media-type', 'This operation requires Content-Type: application/json')
  }
  const query = Query.parse(queryText, ['timeout'])
  if (query instanceof Problem) return query
  const timeoutMs = query.duration('timeout', TIMEOUT_MS, limits.TRANSACTION_MS_MAX)
  if (timeoutMs instanceof Problem) return timeoutMs
  const key = headers['idempotency-key']
  const shared = traceHeaders(headers)
  if (key === undefined) return { timeoutMs, keyHash: null, headers: shared }
  if (key === '' || key.length > limits.IDEMPOTENCY_KEY_CHARS_MAX) {
    return new Problem('malformed', `Idempotency-Key must have 1 to ${limits.IDEMPOTENCY_KEY_CHARS_MAX} characters`)
  }
  // The key is scoped to `/v1/records`, which is not a valid topic name, so it cannot collide with a key used on a
  // topic.
  return {
    timeoutMs,
    headers: shared,
    keyHash: requestKeyOf({ topic: '/v1/records' }, caller.idempotencyScope, key, '', codec).keyHash.toHex(),
  }
}

async function run(broker: Broker, caller: Caller, body: Uint8Array, asked: Asked): Promise<Response> {
  const { timeoutMs, keyHash } = asked
  const given = openTopicsBody(body, broker.codec)
  if ('code' in given) return problemAnswer(problemOfFault(given))
  const offsets = given.offsets === null ? null : offsetsOf(broker, caller, given.offsets)
  const parts = new Parts()
  // Validate all records first, so that an invalid body opens no session and creates no topic.
  const sizes = new SizeCheck()
  const fault = readTopicsRecords(given, (topic, partition, record) => {
    parts.of(topic, partition)
    sizes.add(record)
  })
  if (fault !== null) return problemAnswer(problemOfFault(fault))
  if (sizes.problem !== null) return problemAnswer(sizes.problem)
  if (parts.all.length === 0 && offsets === null)
    return problemAnswer(Problem.at('/records', 'must contain at least one record'))
  const topics = parts.all.map(({ topic }) => topic)
  const hasGroup = offsets !== null && !(offsets instanceof Problem)
  const denied =
    caller.topicsRefusal('write', topics) ?? (hasGroup ? caller.groupRefusal('consume', offsets.group) : null)
  if (denied !== null) return problemAnswer(denied)
  const transaction = new LateTransaction()
  /** Opens a session for each of these destinations and adds its records. Returns the sessions, or the first error. */
  const open = async (some: readonly Part[]): Promise<ProduceSession[] | Problem> => {
    const refusal = await openSessions(broker, caller, some, transaction, asked)
    const sessions = some.flatMap(({ session }) => session ?? [])
    if (refusal === null) {
      const opened = new Set(some)
      readTopicsRecords(given, (topic, partition, record, source) => {
        const part = parts.of(topic, partition)
        if (opened.has(part)) part.session!.add(record, source, 0, source.length)
      })
    }
    const unfit = sessions.find((session) => session.refusal !== null)
    if (refusal === null && unfit === undefined) return sessions
    for (const session of sessions) session.abandon()
    return refusal ?? problemOf(unfit!.refusal!)
  }
  // Create missing topics last, after every other check has passed.
  const isMade = ({ topic, partition }: Part): boolean => {
    const mayBeMade =
      partition === null && isName(topic) && !isInternalName(topic) && caller.mayOnTopic('create', topic)
    return mayBeMade && broker.image.topicNamed(topic) === null
  }
  const made = new Set(parts.all.filter(isMade))
  const opened = offsets instanceof Problem ? offsets : await open(parts.all.filter((part) => !made.has(part)))
  // A retry with an idempotency key must return the original response, even if its topics have changed since.
  if (opened instanceof Problem && keyHash === null) return problemAnswer(opened)
  const outcome = await runOneShot<Problem>(broker.transactions, {
    transaction,
    timeoutMs,
    offsets: hasGroup ? offsets : null,
    sessions: opened instanceof Problem ? [] : opened,
    more: async () => {
      const more =
        opened instanceof Problem ? opened : (tooWide(opened, made.size) ?? (await open(toMake(broker, made))))
      return more instanceof Problem ? { kind: 'refused', refusal: more } : more
    },
    request: keyHash === null ? null : { keyHash, digest: broker.codec.xxHash64(body, 0n).toString(16) },
    resultOf: (outcomes) => resultText(broker, outcomes),
  })
  return answerOf(broker, outcome)
}

/** Returns an error if the transaction would exceed the partition limit. Each new topic adds at least one partition. */
function tooWide(sessions: readonly ProduceSession[], madeCount: number): Problem | null {
  if (madeCount === 0) return null
  const joined = new Set(sessions.flatMap(({ topic, partitions }) => partitions.map((one) => `${topic.id}/${one}`)))
  const max = limits.TRANSACTION_PARTITIONS_MAX
  return joined.size + madeCount > max ? problemOf({ kind: 'transaction-too-large', what: 'partitions', max }) : null
}

/**
 * Orders the topics to create with the most recently deleted first. A recently deleted topic is not recreated
 * automatically, so the request then fails before any topic is created.
 */
function toMake({ image }: Broker, parts: ReadonlySet<Part>): Part[] {
  const deletedAt = ({ topic }: Part): number => image.deletedAt(topic) ?? 0
  return [...parts].sort((a, b) => deletedAt(b) - deletedAt(a))
}

/** Opens a produce session for each destination. Returns the first error, or null on success. */
async function openSessions(
  broker: Broker,
  caller: Caller,
  parts: readonly Part[],
  transaction: LateTransaction,
  { timeoutMs, headers }: Asked,
): Promise<Problem | null> {
  for (const part of parts) {
    const { topic, partition } = part
    const opened = await broker.openProduce({
      topic,
      partition,
      acks: 'all',
      timeoutMs,
      streaming: false,
      expectOffset: null,
      producer: null,
      idempotency: null,
      headers,
      transaction,
      mayCreate: () => caller.mayOnTopic('create', topic),
    })
    if (!(opened instanceof ProduceSession)) return problemOf(opened)
    part.session = opened
  }
  return null
}

function offsetsOf(
  broker: Broker,
  caller: Caller,
  text: Uint8Array,
): Parameters<typeof runOneShot>[1]['offsets'] | Problem {
  const held = readShape(WithOffsets, Buffer.concat([Buffer.from('{"offsets":'), text, Buffer.from('}')]))
  if (held instanceof Problem) return held
  const { offsets: given } = held
  const offsets = givenOffsets({ broker }, caller, given)
  if (offsets instanceof Problem) return offsets
  const { group, member = null, generation = null } = given
  return { group, member, generation, offsets, ...caller.askerAt(broker.image.featureLevel) }
}

function answerOf(broker: Broker, outcome: OneShotOutcome<Problem>): Response {
  if (outcome.kind === 'committed') return jsonText(outcome.result, 200, outcome.isRepeat ? REPLAYED : undefined)
  const { refusal, isUndecided } = outcome
  if (refusal instanceof Problem) return problemAnswer(refusal)
  if (isUndecided) return problemAnswer(problemOf(refusal as ProduceRefusal))
  if (isLate(refusal)) {
    const detail = 'The request timed out and was aborted. None of its records were committed. Retry it.'
    return problemAnswer(new Problem('not-in-time', detail))
  }
  const problem =
    refusal.kind === 'offsets-refused' ? problemOfGroup(refusal.refusal, broker.image) : problemOf(refusal)
  // Records of an uncommitted transaction are never delivered, so report that the request had no effect.
  return problemAnswer(problem.with({}, 'none'))
}

const LATE = ['ack-timeout', 'commit-unknown', 'leader-lost', 'unknown-outcome', 'offsets-settled']

/**
 * Returns true if the transaction timed out or lost a broker before all its records were durable. A retry of the same
 * request may succeed.
 */
function isLate(refusal: ProduceRefusal | OffsetsRefusal): boolean {
  const { kind } = refusal.kind === 'offsets-refused' ? refusal.refusal : refusal
  if (LATE.includes(kind)) return true
  return refusal.kind === 'transaction-ended' && !refusal.isCommitted && refusal.by !== 'operator'
}

/** Builds the response JSON. Topic names contain only [A-Za-z0-9._-] and need no escaping. */
function resultText(broker: Broker, outcomes: readonly ProduceOutcome[]): string {
  let count = 0
  const topics = outcomes.map((outcome) => {
    count += outcome.count
    const created = outcome.created ? ',"created":true' : ''
    return `{"topic":"${outcome.topic.name}","count":${outcome.count}${created},${keptMembers(broker, outcome)}}`
  })
  return `{"count":${count},"topics":[${topics.join(',')}]}`
}
