// Routes that return queue records. POST …/receive leases records to a receiver until it acknowledges them or the lease
// expires. GET …/records lists the records that were delivered but not acknowledged.

import { limits } from '../../../core/base/index.ts'
import type { Delivery, QueuesRefusal, ReceiveAsk } from '../../../core/queues/index.ts'
import type { Caller } from '../../auth/index.ts'
import { deliveredOut, writeParts } from './queue-records-out.ts'
import { HELD_STATES } from './schemas.ts'
import { Problem } from '../../wire/index.ts'
import { problemOfQueue } from './queue-refusal.ts'
import {
  type Address,
  problemAnswer,
  declaredBytes,
  type Call,
  type DataPath,
  liftIdleLimit,
  setIdleLimit,
  preferredForm,
  Query,
  type AnswerShare,
} from '../../http/index.ts'

const OF_RECEIVE = ['limit', 'wait', 'lease', 'maxBytes', 'ack']
const OF_LOOK = ['state', 'limit', 'maxBytes']
const LOOK_RECORDS_DEFAULT = 100
const encoder = new TextEncoder()
const OPEN = encoder.encode('{"records":[')

interface ReceiveCall extends Pick<ReceiveAsk, 'recordsMax' | 'bytesMax' | 'leaseMs' | 'isDone'> {
  readonly waitMs: number
  readonly isLines: boolean
}

export async function receive(path: DataPath, { topic, queue }: Address, call: Call): Promise<Response> {
  const asked = readReceiveCall(call)
  if (asked instanceof Problem) {
    return path.bodies.refuse(call.request, declaredBytes(call.headers['content-length']), asked)
  }
  const { waitMs, isLines: _, ...ask } = asked
  const { broker } = path
  const { signal } = call.request
  let cancel = (): void => {}
  const denied = (): Problem | null => call.caller.topicsRefusal('read', [topic])
  const unwatch = path.gate.watch(call.caller, () => {
    if (denied() !== null) cancel()
  })
  liftIdleLimit(call)
  const share = path.answers.share(call)
  try {
    // Reserve response memory first, so that records are not leased if they cannot be sent.
    if (!share.admits(Math.min(ask.bytesMax, limits.FETCH_BYTES_DEFAULT))) return problemAnswer(share.refusal())
    const delivery = await broker.queues.receive(
      { topic, queue },
      {
        ...ask,
        deadlineMs: broker.monotonicMs() + waitMs,
        onPark(end) {
          cancel = end
          signal.addEventListener('abort', cancel)
          if (signal.aborted) cancel()
        },
      },
    )
    if (delivery.kind !== 'delivery') return refused(delivery, topic)
    const refusal = denied()
    if (refusal !== null) return problemAnswer(refusal)
    return answerOf(path, topic, delivery, asked, share, call.caller)
  } finally {
    unwatch()
    signal.removeEventListener('abort', cancel)
    share.end()
    setIdleLimit(call)
  }
}

function readReceiveCall({ request, queryText, headers }: Call): ReceiveCall | Problem {
  const declared = declaredBytes(headers['content-length'])
  if (declared > 0 || (declared < 0 && request.body !== null)) {
    return new Problem('malformed', 'A receive request must not have a body. Pass the options as query parameters.')
  }
  const query = Query.parse(queryText, OF_RECEIVE)
  if (query instanceof Problem) return query
  const recordsMax = query.integer('limit', 1, 1, limits.QUEUE_RECORDS_MAX)
  if (recordsMax instanceof Problem) return recordsMax
  const bytesMax = query.size('maxBytes', limits.FETCH_BYTES_DEFAULT, limits.FETCH_BYTES_MAX)
  if (bytesMax instanceof Problem) return bytesMax
  const waitMs = query.duration('wait', 0, limits.FETCH_WAIT_MS_MAX)
  if (waitMs instanceof Problem) return waitMs
  const leaseMs = query.duration('lease', 0, limits.QUEUE_LEASE_MS_MAX)
  if (leaseMs instanceof Problem) return leaseMs
  const hasLease = query.get('lease') !== undefined
  if (hasLease && leaseMs < limits.QUEUE_LEASE_MS_MIN) {
    return new Problem('malformed', `lease must be at least ${limits.QUEUE_LEASE_MS_MIN}ms`, { parameter: 'lease' })
  }
  const ack = query.oneOf('ack', ['later', 'now'], 'later')
  if (ack instanceof Problem) return ack
  const form = preferredForm(headers['accept'], ['json', 'lines'])
  if (form === null) return new Problem('not-acceptable', 'Accept must allow application/json or application/x-ndjson')
  return {
    recordsMax,
    bytesMax,
    waitMs,
    ...(hasLease ? { leaseMs } : null),
    isDone: ack === 'now',
    isLines: form === 'lines',
  }
}

function answerOf(
  path: DataPath,
  topic: string,
  { parts, full, ready, waiting }: Delivery,
  asked: ReceiveCall,
  share: AnswerShare,
  caller: Caller,
): Response {
  const out = share.buffer()
  if (!asked.isLines) out.append(OPEN)
  const delivered = parts.map((part) => deliveredOut(part, asked.isDone, caller))
  const count = writeParts(path.records, out, delivered, asked.isLines ? 'ndjson-records' : 'records')
  path.broker.traffic.fetched('queue', topic, count, out.length)
  if (asked.isLines) return share.lines(full.length === 0 ? {} : { 'naru-full': full.join(', ') })
  const isFull = full.length === 0 ? '' : `,"full":${JSON.stringify(full)}`
  out.text(`],"ready":${ready},"waiting":${waiting}${isFull}}`)
  return share.json()
}

/** Returns the unacknowledged records that are in the requested state, without leasing them. */
export async function lookAtQueue(path: DataPath, { topic, queue }: Address, call: Call): Promise<Response> {
  const query = Query.parse(call.queryText, OF_LOOK)
  if (query instanceof Problem) return problemAnswer(query)
  const state = query.oneOf('state', HELD_STATES, 'dead')
  if (state instanceof Problem) return problemAnswer(state)
  const recordsMax = query.integer('limit', LOOK_RECORDS_DEFAULT, 1, limits.QUEUE_RECORDS_MAX)
  if (recordsMax instanceof Problem) return problemAnswer(recordsMax)
  const bytesMax = query.size('maxBytes', limits.FETCH_BYTES_DEFAULT, limits.FETCH_BYTES_MAX)
  if (bytesMax instanceof Problem) return problemAnswer(bytesMax)
  const share = path.answers.share(call)
  try {
    if (!share.admits(Math.min(bytesMax, limits.FETCH_BYTES_DEFAULT))) return problemAnswer(share.refusal())
    const seen = await path.broker.queues.look({ topic, queue, state, recordsMax, bytesMax })
    if ('kind' in seen) return refused(seen, topic)
    const out = share.buffer()
    out.append(OPEN)
    const parts = seen.parts.map(({ held, ...part }) => ({
      ...part,
      besides: (offset: number): Uint8Array | null => {
        const known = held.get(offset)
        if (known === undefined) return null
        const reason = known.reason === null ? '' : `,"reason":${JSON.stringify(known.reason)}`
        const until = known.until === null ? '' : `,"until":${known.until}`
        return encoder.encode(`,"state":"${state}","attempts":${known.attempts}${until}${reason}`)
      },
    }))
    writeParts(path.records, out, parts, 'records')
    out.text(']}')
    return share.json()
  } finally {
    share.end()
  }
}

function refused(refusal: QueuesRefusal, topic: string): Response {
  return problemAnswer(problemOfQueue(refusal, topic))
}
