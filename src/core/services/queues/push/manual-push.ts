// Sends the push requests that users ask for: test events, and records that are sent again. They use the queue's URL,
// headers and secrets and obey the address policy, but change neither the queue nor the state of its endpoint.

import type { AttemptEntry } from '../../attempts/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import {
  BatchBuilder,
  RecordAttribute,
  RecordFieldSpans,
  writeLeaderAssignedFields,
} from '../../../storage/record/index.ts'
import { generateLeaseId } from '../lease-name.ts'
import { queueKey } from '../machine/queue-machine.ts'
import type { QueueSettingsRecord } from '../machine/stored/records.ts'
import type { RecordLocation } from '../requests.ts'
import { classifyPushResult } from './endpoint-monitor.ts'
import { buildMessageIdPrefix, buildMessageIdSuffix, buildPushRequest, describePushAttempt } from './push-request.ts'
import type { QueuePusherContext } from './queue-pusher.ts'

export interface ResentRecord extends RecordLocation {
  /** A batch that contains the record. */
  readonly batch: Uint8Array
  readonly lossEpoch: number
}

export interface ManualPushRefusal {
  readonly kind: 'too-many-manual-pushes'
}

/** The caller waits for the response, and a forwarded request times out after 15 s. */
const TIMEOUT_MS_MAX = 10_000
const QUEUE_REQUESTS_MAX = 4
const BROKER_REQUESTS_MAX = 32
const REMEMBERED_REQUESTS_MAX = 256
/** No record reaches this offset, so an endpoint that deduplicates by offset does not mistake a record for the test. */
const TEST_EVENT_OFFSET = 999_999_999_999_999
const encoder = new TextEncoder()

export class ManualPushSender {
  readonly #context: QueuePusherContext
  /** The queue key of each request in flight. */
  readonly #inFlight: string[] = []
  /** The latest requests that have a mark, oldest first. */
  readonly #marked = new Map<string, Promise<AttemptEntry>>()

  constructor(context: QueuePusherContext) {
    this.#context = context
  }

  /**
   * Sends a record, or a test event if `resent` is null. `record` must have push settings. A repeat with the same `mark`
   * gets the result of the first request.
   */
  async send(
    record: QueueSettingsRecord,
    topic: string,
    resent: ResentRecord | null,
    mark?: string,
  ): Promise<AttemptEntry | ManualPushRefusal> {
    const key = queueKey(record)
    const request = [key, record.createdAt, resent?.partition, resent?.offset, mark].join()
    const earlier = this.#marked.get(request)
    if (earlier !== undefined) return earlier
    const inFlight = this.#inFlight
    if (inFlight.length >= BROKER_REQUESTS_MAX || inFlight.filter((one) => one === key).length >= QUEUE_REQUESTS_MAX)
      return { kind: 'too-many-manual-pushes' }
    const sending = this.#push(record, topic, resent)
    if (mark !== undefined) this.#marked.set(request, sending)
    if (this.#marked.size > REMEMBERED_REQUESTS_MAX) this.#marked.delete(this.#marked.keys().next().value!)
    return sending
  }

  async #push(record: QueueSettingsRecord, topic: string, resent: ResentRecord | null): Promise<AttemptEntry> {
    const { sender, clock, codec, random, brokerUrls, attempts, requestCounters } = this.#context
    const key = queueKey(record)
    const inFlight = this.#inFlight
    const { partition = 0, offset = TEST_EVENT_OFFSET, lossEpoch = 0 } = resent ?? {}
    const batch = resent?.batch ?? buildTestEvent(topic, record.queue, clock.now(), codec)
    const losses = this.#context.lossesOf(record.topicId, partition)
    const suffix = resent === null ? `test_${generateLeaseId(random)}` : buildMessageIdSuffix(resent, losses)
    const messageId = `${buildMessageIdPrefix(record, codec)}_${suffix}`
    const usual = buildPushRequest(
      record,
      { brokerUrls, messageId, topic, partition, offset, attempt: 1, batch },
      clock.now(),
    )
    const trigger = resent === null ? 'test' : 'resend'
    const request = { ...usual, trigger, timeoutMs: Math.min(usual.timeoutMs, TIMEOUT_MS_MAX) } as const
    const startedAtMs = clock.monotonic()
    inFlight.push(key)
    const result = await sender.send(request)
    inFlight.splice(inFlight.indexOf(key), 1)
    requestCounters[classifyPushResult(result)].add(1)
    const described = describePushAttempt(request, result, clock.monotonic() - startedAtMs, clock.now())
    const entry = { ...described, lossEpoch: lossEpoch || undefined, isUncounted: true } as const
    attempts.record(
      'attempts',
      { topicId: record.topicId, name: record.queue, createdAt: record.createdAt },
      () => entry,
    )
    return entry
  }
}

function buildTestEvent(topic: string, queue: string, now: number, codec: Codec): Uint8Array {
  const record = new RecordFieldSpans()
  record.attributes = RecordAttribute.json
  record.value = encoder.encode(JSON.stringify({ type: 'naru.test', topic, queue }))
  record.valueEnd = record.value.length
  const builder = new BatchBuilder(codec)
  builder.add(record, now)
  const batch = builder.finish()
  writeLeaderAssignedFields(batch, 0, TEST_EVENT_OFFSET, Math.floor(now), 0)
  return batch
}
