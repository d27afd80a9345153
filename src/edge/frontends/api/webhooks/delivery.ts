// POST /hooks/{secret}: receives one delivery of an inbound webhook and appends it as one record. The URL is the only
// credential, and the query string is ignored. Deliveries are deduplicated by the mechanism behind `Idempotency-Key`.

import { limits } from '../../../../core/foundation/base/index.ts'
import type { Webhook } from '../../../../core/cluster/metadata/index.ts'
import type { PartitionProduceResult } from '../../../../core/data/contracts/index.ts'
import type { WebhookMonitor, WebhookOutcome } from '../../../../core/health/index.ts'
import type { ProduceRequest } from '../../../../core/data/produce/index.ts'
import { AuthenticatedCaller } from '../../../auth/index.ts'
import {
  bodyResponse,
  type DataPathDeps,
  type HttpRequestContext,
  jsonResponse,
  parseContentLength,
  problemResponse,
  withSizeAdvice,
} from '../../../http/index.ts'
import { Intake, type Broker, confirmMetadata, OPERATIONS } from '../../../operations/index.ts'
import { bodyErrorToProblem, hashIdempotencyKey, Problem, refusalToProblem } from '../../../wire/index.ts'
import { answerCloudEventsHandshake } from './cloud-events-handshake.ts'
import { type WebhookDelivery, WebhookDeliveryReader, type WebhookWarning } from './delivery-record.ts'
import { admitWebhookDelivery } from './rate-limit.ts'
import { recordRejection } from './rejections.ts'
import { SIGNATURE_VERIFIERS, type VerifiedWebhookDelivery } from './signatures.ts'
import { hashUrlSecret, WEBHOOK_PATH_PREFIX } from './url-secret.ts'

/** The broker retries a delivery that meets a resize, because some senders never do. */
const RESIZE_RETRY_TIMEOUT_MS = 5_000
const RESIZE_RETRY_INTERVAL_MS = 20

/** Maximum difference between a signed timestamp and the broker's clock. */
const TIMESTAMP_TOLERANCE_MS = 5 * 60_000
/** Form encoding can triple the size of a record. */
const BODY_BYTES_MAX = 3 * limits.RECORD_BYTES_MAX
const SIZE_ADVICE = 'Send a larger record with POST /v1/topics/{topic}/records instead of a webhook.'

interface StoredDelivery {
  readonly partition: number
  readonly offset: number
  readonly duplicate: boolean
  readonly warnings?: readonly WebhookWarning[]
}

export async function receiveWebhookDelivery(
  path: DataPathDeps,
  monitor: WebhookMonitor,
  call: HttpRequestContext,
): Promise<Response> {
  const { broker, bodies } = path
  const { request, headers } = call
  const urlSecret = call.path.slice(WEBHOOK_PATH_PREFIX.length)
  const hash = hashUrlSecret(urlSecret)
  const reject = (webhook: Webhook | null, problem: Problem): Problem => {
    monitor.record(webhook, classifyProblem(problem), problem.code)
    if (webhook !== null) recordRejection(broker, webhook, problem, headers)
    return problem
  }
  // Another broker may have just created the URL.
  await confirmMetadata(broker, path.authenticator, () => !(findWebhook(broker, hash) instanceof Problem))
  const declared = parseContentLength(headers['content-length'])
  const addressed = findWebhook(broker, hash)
  if (addressed instanceof Problem) return bodies.refuse(request, declared, reject(null, addressed))
  call.caller = AuthenticatedCaller.fixed(principalOf(addressed), [], false)
  if (request.method === 'OPTIONS') return answerCloudEventsHandshake(addressed.settings, headers)
  call.performed = {
    operation: 'deliverWebhook',
    rule: OPERATIONS.deliverWebhook,
    topic: broker.image.topicById(addressed.topicId)?.name ?? '',
    problem: null,
  }
  const intake = new Intake(path.bodyMemory, null, call.performed.topic)
  try {
    const body = await bodies.readContent(
      request,
      headers,
      Math.min(bodies.requestBytesMax, BODY_BYTES_MAX),
      intake.share,
    )
    if (body instanceof Problem)
      return await bodies.refuse(request, declared, reject(addressed, withSizeAdvice(body, SIZE_ADVICE)))
    intake.receive(body.length)
    // The webhook may have been changed or deleted during the upload.
    const webhook = findWebhook(broker, hash)
    if (webhook instanceof Problem) return problemResponse(reject(null, webhook))
    const stored = await storeDelivery(broker, intake, webhook, {
      settings: webhook.settings,
      urlSecret,
      headers,
      body,
    })
    if (stored instanceof Problem) return problemResponse(reject(webhook, stored))
    if (stored instanceof Response) return stored
    for (const { code, count } of stored.warnings ?? []) monitor.onWarning(code, count)
    monitor.record(webhook, stored.duplicate ? 'duplicate' : 'stored')
    return jsonResponse(stored)
  } finally {
    intake.end()
  }
}

function findWebhook(broker: Broker, hash: string): Webhook | Problem {
  if (!broker.member.hasLease) {
    return new Problem(
      'no-leader',
      'The broker has lost contact with the cluster and cannot verify the URL. Retry shortly.',
    )
  }
  const webhook = broker.image.webhooks.findByUrlHash(hash, broker.nowMs())
  return webhook !== null && broker.image.topicById(webhook.topicId) !== null
    ? webhook
    : new Problem('unknown-webhook', 'No webhook has this URL. It may have been rotated or deleted.')
}

function principalOf({ name }: Webhook): string {
  return `webhook:${name}`
}

/** Stores the records of a delivery. Returns a response if the request is valid but contains no event. */
async function storeDelivery(
  broker: Broker,
  intake: Intake,
  webhook: Webhook,
  delivery: WebhookDelivery,
): Promise<StoredDelivery | Problem | Response> {
  const topic = broker.image.topicById(webhook.topicId)!.name
  const verified = verifyDelivery(broker, topic, delivery)
  if (verified instanceof Problem) return verified
  if (verified?.challenge !== undefined)
    return bodyResponse(Buffer.from(verified.challenge), 'text/plain; charset=utf-8', {})
  const id = verified?.id ?? readUnsignedId(delivery)
  const overLimit = admitWebhookDelivery(broker, webhook)
  if (overLimit !== null) return overLimit
  const isGitHub = delivery.settings.verify?.scheme === 'github'
  // When GitHub redelivers an event, it reuses the delivery id. The same signed body with a different id is therefore
  // treated as a conflict.
  const meaning = isGitHub ? (delivery.headers['x-github-delivery'] ?? '') : ''
  const request: ProduceRequest = {
    topic,
    partition: null,
    acks: 'all',
    timeoutMs: null,
    streaming: false,
    expectOffset: null,
    producer: null,
    idempotency: id === null ? null : hashIdempotencyKey({ topic }, principalOf(webhook), id, meaning, broker.codec),
    author: { writerName: principalOf(webhook), ticket: null },
    mayCreate: () => false,
  }
  return appendDelivery(broker, intake, request, delivery, broker.monotonicMs() + RESIZE_RETRY_TIMEOUT_MS)
}

async function appendDelivery(
  broker: Broker,
  intake: Intake,
  request: ProduceRequest,
  delivery: WebhookDelivery,
  retryUntilMs: number,
): Promise<StoredDelivery | Problem | Response> {
  const reader = new WebhookDeliveryReader(delivery, broker.codec)
  intake.mayBeOvertaken = true
  const filled = await intake.fill(broker, request, (sink) => reader.read(sink) ?? 'record')
  if (filled instanceof Problem) return filled
  if ('code' in filled) return bodyErrorToProblem(filled)
  if (filled.session.recordCount === 0 && filled.session.refusal === null) {
    filled.session.abandon()
    return new Response(null, { status: 204 })
  }
  const { refusal, partitions, replayed } = await filled.session.finish()
  if (refusal === null) {
    const { warnings } = reader
    return { ...toStoredDelivery(partitions[0], replayed), ...(!replayed && warnings.length > 0 && { warnings }) }
  }
  const isRetrySafe = partitions.length === 0 || request.idempotency !== null
  if (refusal.kind === 'topic-resizing' && isRetrySafe && broker.monotonicMs() < retryUntilMs) {
    await Bun.sleep(RESIZE_RETRY_INTERVAL_MS)
    return appendDelivery(broker, intake, request, delivery, retryUntilMs)
  }
  if (refusal.kind !== 'key-conflict') return refusalToProblem(refusal)
  // Senders may change fields such as an attempt counter between the attempts of one delivery.
  if (delivery.settings.verify?.scheme !== 'github') return toStoredDelivery(refusal.first[0], true)
  return new Problem(
    'delivery-replayed',
    'A request with the same signed body but different headers was already stored',
  )
}

/** Returns the id by which an unsigned delivery is deduplicated, or null. */
function readUnsignedId({ settings: { idHeader }, headers }: WebhookDelivery): string | null {
  const names = idHeader === null ? ['x-github-delivery', 'webhook-id'] : [idHeader]
  const name = names.find((candidate) => Object.hasOwn(headers, candidate))
  return name === undefined ? null : headers[name] || null
}

/** Checks the signature and its timestamp. Returns null if the webhook requires no signature. */
function verifyDelivery(
  broker: Broker,
  topic: string,
  { settings, headers, body }: WebhookDelivery,
): VerifiedWebhookDelivery | null | Problem {
  const { verify } = settings
  if (verify === null) return null
  const verified = SIGNATURE_VERIFIERS[verify.scheme](verify.secret, headers, body)
  if (verified instanceof Problem) return verified
  if (verified.signedAtMs === null) return verified
  // The signature must expire before the topic's deduplication window ends. Otherwise a replayed request could store
  // the delivery again.
  const route = broker.routeOf(topic)
  const toleranceMs = Math.min(TIMESTAMP_TOLERANCE_MS, 'kind' in route ? Infinity : route.config.idempotencyMs / 2)
  const skewMs = Math.abs(broker.nowMs() - verified.signedAtMs)
  if (skewMs <= toleranceMs) return verified
  return new Problem(
    'signature-invalid',
    `The signed timestamp differs from the broker's clock by ${Math.round(skewMs / 1_000)} s, but at most ` +
      `${toleranceMs / 1_000} s are allowed. The request is a replay, or one of the clocks is wrong.`,
  )
}

function toStoredDelivery({ partition, baseOffset }: PartitionProduceResult, duplicate: boolean): StoredDelivery {
  return { partition, offset: baseOffset, duplicate }
}

function classifyProblem({ code, status }: Problem): WebhookOutcome {
  if (code === 'unknown-webhook') return 'unknown-url'
  if (code === 'signature-invalid') return 'unverified'
  return status >= 429 ? 'failed' : 'rejected'
}
