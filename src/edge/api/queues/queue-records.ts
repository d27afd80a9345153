// Routes that return queue records. POST …/receive leases records to a receiver until it acknowledges them or the lease
// expires. GET …/records lists the records that were delivered but not acknowledged.

import { limits, schema } from '../../../core/base/index.ts'
import type { QueueDelivery, QueueServiceRefusal, QueueReceiveRequest } from '../../../core/queues/index.ts'
import type { AuthenticatedCaller } from '../../auth/index.ts'
import { toQueueOutputBatches, writeQueueRecords } from './queue-record-writer.ts'
import { UNACKNOWLEDGED_STATES } from './schemas.ts'
import { Problem } from '../../wire/index.ts'
import { queueRefusalToProblem } from './queue-problems.ts'
import {
  type RouteParams,
  problemResponse,
  parseContentLength,
  type HttpRequestContext,
  type DataPathDeps,
  disableIdleTimeout,
  restoreIdleTimeout,
  negotiateFormat,
  QueryParams,
  type ResponseMemoryReservation,
} from '../../http/index.ts'

const RECEIVE_PARAMETERS = ['limit', 'wait', 'lease', 'maxBytes', 'ack']
const PEEK_PARAMETERS = ['state', 'partition', 'offset', 'limit', 'maxBytes']
const PEEK_RECORDS_DEFAULT = 100
const encoder = new TextEncoder()
const RECORDS_JSON_PREFIX = encoder.encode('{"records":[')

interface ReceiveCall extends Pick<QueueReceiveRequest, 'recordsMax' | 'bytesMax' | 'leaseMs' | 'isDone'> {
  readonly waitMs: number
  readonly isLines: boolean
}

export async function receiveFromQueue(
  path: DataPathDeps,
  { topic, queue }: RouteParams,
  call: HttpRequestContext,
): Promise<Response> {
  const receiveCall = readReceiveCall(call)
  if (receiveCall instanceof Problem) {
    return path.bodies.refuse(call.request, parseContentLength(call.headers['content-length']), receiveCall)
  }
  const { waitMs, isLines: _, ...ask } = receiveCall
  const { broker } = path
  const { signal } = call.request
  let cancel = (): void => {}
  const denied = (): Problem | null => call.caller.topicsRefusal('read', [topic])
  const unwatch = path.authenticator.watch(call.caller, () => {
    if (denied() !== null) cancel()
  })
  disableIdleTimeout(call)
  const share = path.responseMemory.reserve(call)
  try {
    // Reserve response memory first, so that records are not leased if they cannot be sent.
    if (!share.admits(Math.min(ask.bytesMax, limits.FETCH_BYTES_DEFAULT))) return problemResponse(share.refusal())
    const delivery = await broker.queues.receive(
      { topic, queue },
      {
        ...ask,
        deadlineMs: broker.monotonicMs() + waitMs,
        onPark(end) {
          cancel = end
          signal.addEventListener('abort', cancel)
          if (signal.aborted || denied() !== null) cancel()
        },
      },
    )
    if (delivery.kind !== 'delivery') return queueErrorResponse(delivery, topic)
    const refusal = denied()
    if (refusal !== null) return problemResponse(refusal)
    return deliveryResponse(path, topic, delivery, receiveCall, share, call.caller)
  } finally {
    unwatch()
    signal.removeEventListener('abort', cancel)
    share.end()
    restoreIdleTimeout(call)
  }
}

function readReceiveCall({ request, queryText, headers }: HttpRequestContext): ReceiveCall | Problem {
  const declared = parseContentLength(headers['content-length'])
  if (declared > 0 || (declared < 0 && request.body !== null)) {
    return new Problem('malformed', 'A receive request must not have a body. Pass the options as query parameters.')
  }
  const query = QueryParams.parse(queryText, RECEIVE_PARAMETERS)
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
    return new Problem('malformed', `The "lease" parameter must be at least ${limits.QUEUE_LEASE_MS_MIN}ms`, {
      parameter: 'lease',
    })
  }
  const ack = query.oneOf('ack', ['later', 'now'], 'later')
  if (ack instanceof Problem) return ack
  const form = negotiateFormat(headers['accept'], ['json', 'lines'])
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

function deliveryResponse(
  path: DataPathDeps,
  topic: string,
  { parts, full, ready, waiting, isAlone }: QueueDelivery,
  receiveCall: ReceiveCall,
  share: ResponseMemoryReservation,
  caller: AuthenticatedCaller,
): Response {
  const out = share.buffer()
  if (!receiveCall.isLines) out.append(RECORDS_JSON_PREFIX)
  const delivered = parts.map((part) => toQueueOutputBatches(part, receiveCall.isDone, caller))
  const count = writeQueueRecords(path.records, out, delivered, receiveCall.isLines ? 'ndjson-records' : 'records')
  path.broker.throughput.recordFetch('queue', topic, count, out.length)
  if (receiveCall.isLines) return share.lines(full.length === 0 ? {} : { 'naru-full': full.join(', ') })
  const isFull = full.length === 0 ? '' : `,"full":${JSON.stringify(full)}`
  out.text(`],"ready":${ready},"waiting":${waiting}${isFull}${isAlone ? ',"alone":true' : ''}}`)
  return share.json()
}

/** Returns the unacknowledged records that are in the requested state, without leasing them. */
export async function peekQueue(
  path: DataPathDeps,
  { topic, queue }: RouteParams,
  call: HttpRequestContext,
): Promise<Response> {
  const query = QueryParams.parse(call.queryText, PEEK_PARAMETERS)
  if (query instanceof Problem) return problemResponse(query)
  const state = query.oneOf('state', UNACKNOWLEDGED_STATES, 'dead')
  if (state instanceof Problem) return problemResponse(state)
  const partition = query.integer('partition', -1, 0, schema.PARTITION_NUMBER_MAX)
  if (partition instanceof Problem) return problemResponse(partition)
  const firstOffset = query.integer('offset', 0, 0, Number.MAX_SAFE_INTEGER)
  if (firstOffset instanceof Problem) return problemResponse(firstOffset)
  const recordsMax = query.integer('limit', PEEK_RECORDS_DEFAULT, 1, limits.QUEUE_RECORDS_MAX)
  if (recordsMax instanceof Problem) return problemResponse(recordsMax)
  const bytesMax = query.size('maxBytes', limits.FETCH_BYTES_DEFAULT, limits.FETCH_BYTES_MAX)
  if (bytesMax instanceof Problem) return problemResponse(bytesMax)
  const share = path.responseMemory.reserve(call)
  try {
    if (!share.admits(Math.min(bytesMax, limits.FETCH_BYTES_DEFAULT))) return problemResponse(share.refusal())
    const seen = await path.broker.queues.peek({
      topic,
      queue,
      state,
      partition: partition < 0 ? undefined : partition,
      firstOffset,
      recordsMax,
      bytesMax,
    })
    if ('kind' in seen) return queueErrorResponse(seen, topic)
    const out = share.buffer()
    out.append(RECORDS_JSON_PREFIX)
    const parts = seen.parts.map(({ held, ...part }) => ({
      ...part,
      extraFieldsAt: (offset: number): Uint8Array | null => {
        const known = held.get(offset)
        if (known === undefined) return null
        const reason = known.reason === null ? '' : `,"reason":${JSON.stringify(known.reason)}`
        const until = known.until === null ? '' : `,"until":${known.until}`
        return encoder.encode(`,"state":"${state}","attempts":${known.attempts}${until}${reason}`)
      },
    }))
    writeQueueRecords(path.records, out, parts, 'records')
    out.text(']}')
    return share.json()
  } finally {
    share.end()
  }
}

function queueErrorResponse(refusal: QueueServiceRefusal, topic: string): Response {
  return problemResponse(queueRefusalToProblem(refusal, topic))
}
