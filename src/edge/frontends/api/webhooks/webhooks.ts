// The operations that manage the inbound webhooks of a topic. The URL of a webhook is a credential, and it stays valid
// after the caller's own credential has expired or been revoked. Creating or changing a webhook therefore requires both
// the `alter` and the `write` permission.

import { isValidResourceName, limits } from '../../../../core/foundation/base/index.ts'
import {
  FEATURE_LEVELS,
  findLevel7WebhookSetting,
  hasFeature,
  type Webhook,
  type WebhookCommand,
  type WebhookRefusalReason,
  type WebhookSettings,
} from '../../../../core/cluster/metadata/index.ts'
import {
  type ControlOperation,
  type ControlPathDeps,
  type ControlRequestContext,
  jsonResponse,
  problemResponse,
} from '../../../http/index.ts'
import {
  omitUndefined,
  accessRefusalToProblem,
  parseJsonPointer,
  parseJsonWithSchema,
  Problem,
  refusalToProblem,
  planFields,
} from '../../../wire/index.ts'
import { awaitAccessPropagation } from '../admin/index.ts'
import { mayCarryCredential } from './delivery-record.ts'
import {
  type PutWebhookRequest,
  PutWebhookRequestSchema,
  RotateWebhookRequestSchema,
  WebhookDeletedSchema,
  WebhookListSchema,
  WebhookSchema,
  type WebhookView,
} from './schemas.ts'
import { decodeStandardWebhooksSecret } from './signatures.ts'
import { generateUrlSecret, hashUrlSecret, WEBHOOK_PATH_PREFIX } from './url-secret.ts'
import { settingsOfWebhook, planFor } from '../../../operations/index.ts'

const PATH = '/v1/topics/{topic}/webhooks/{webhook}'
const CHANGE_PROBLEMS = ['invalid', 'unknown-topic', 'operation-conflict', 'outcome-unknown'] as const

export const webhookOperations: readonly ControlOperation[] = [
  {
    id: 'listWebhooks',
    method: 'GET',
    path: '/v1/topics/{topic}/webhooks',
    leader: 'metadata',
    tag: 'webhooks',
    summary: 'List the inbound webhooks of a topic',
    responses: { 200: { about: 'The webhooks, without their URLs and secrets.', shape: WebhookListSchema } },
    problems: ['unknown-topic'],
    run: ({ broker }, { address }) => {
      const topic = broker.image.topicNamed(address.topic)
      if (topic === null) return refusalResponse('unknown-topic', address.topic)
      const webhooks = broker.image.webhooks.ofTopic(topic.id)
      return jsonResponse({ webhooks: webhooks.map((webhook) => toView(topic.name, webhook, broker.nowMs())) })
    },
  },
  {
    id: 'putWebhook',
    method: 'PUT',
    path: PATH,
    leader: 'any',
    tag: 'webhooks',
    summary: 'Create or update an inbound webhook',
    body: { shape: PutWebhookRequestSchema, isOptional: true },
    responses: {
      200: { about: 'The webhook was updated. Its URL is unchanged and is not returned.', shape: WebhookSchema },
      201: { about: 'The new webhook, including its URL.', shape: WebhookSchema },
    },
    problems: [...CHANGE_PROBLEMS, 'limit-reached', 'unsupported'],
    run: putWebhook,
  },
  {
    id: 'getWebhook',
    method: 'GET',
    path: PATH,
    leader: 'metadata',
    tag: 'webhooks',
    summary: 'Get an inbound webhook',
    responses: { 200: { about: 'The webhook, without its URL and secret.', shape: WebhookSchema } },
    problems: ['unknown-topic', 'unknown-webhook'],
    run: ({ broker }, { address }) => {
      const topic = broker.image.topicNamed(address.topic)
      if (topic === null) return refusalResponse('unknown-topic', address.topic)
      const webhook = broker.image.webhooks.named(topic.id, address.webhook)
      if (webhook === null) return refusalResponse('unknown-webhook', topic.name)
      return jsonResponse(toView(topic.name, webhook, broker.nowMs()))
    },
  },
  {
    id: 'rotateWebhook',
    method: 'POST',
    path: `${PATH}/rotate`,
    leader: 'any',
    tag: 'webhooks',
    summary: 'Rotate the URL of an inbound webhook',
    body: { shape: RotateWebhookRequestSchema, isOptional: true },
    responses: { 200: { about: 'The webhook, including its new URL.', shape: WebhookSchema } },
    problems: [...CHANGE_PROBLEMS, 'unknown-webhook'],
    run: rotateWebhook,
  },
  {
    id: 'deleteWebhook',
    method: 'DELETE',
    path: PATH,
    leader: 'any',
    tag: 'webhooks',
    summary: 'Delete an inbound webhook',
    responses: {
      200: { about: 'The webhook was deleted, and no broker accepts its URL.', shape: WebhookDeletedSchema },
    },
    problems: [...CHANGE_PROBLEMS, 'unknown-webhook'],
    run: async (path, { address: { topic, webhook: name }, caller }) => {
      const removed = await submit(path, { kind: 'remove-webhook', topic, name })
      if (removed instanceof Response) return removed
      return (await awaitAccessPropagation(path, caller)) ?? jsonResponse({ topic, name })
    },
  },
]

async function putWebhook(
  path: ControlPathDeps,
  { address, caller, body, watch }: ControlRequestContext,
): Promise<Response> {
  const given = body.length === 0 ? {} : parseJsonWithSchema(PutWebhookRequestSchema, body)
  const settings = given instanceof Problem ? given : parseWebhookSettings(given)
  if (settings instanceof Problem) return problemResponse(settings)
  const gated = findLevel7WebhookSetting(settings)
  const tooLow = gated === null ? null : await requireLevel7(path, gated)
  if (tooLow !== null) return problemResponse(tooLow)
  const { topic, webhook: name } = address
  const secret = generateUrlSecret()
  const hash = hashUrlSecret(secret)
  const webhook = await submit(path, { kind: 'put-webhook', topic, name, by: caller.principal, hash, settings })
  if (webhook instanceof Response) return webhook
  watch?.claim(settingsOfWebhook(webhook.settings))
  const effects = await planFor(path.broker, { caller, topic, isDryRun: false }, { kind: 'webhook', settings })
  const view = { ...toView(topic, webhook, path.broker.nowMs()), ...planFields(effects, false) }
  if (webhook.urls[0].hash === hash) return jsonResponse({ ...view, url: WEBHOOK_PATH_PREFIX + secret }, 201)
  return (await awaitAccessPropagation(path, caller)) ?? jsonResponse(view)
}

async function rotateWebhook(
  path: ControlPathDeps,
  { address, caller, body }: ControlRequestContext,
): Promise<Response> {
  const given = body.length === 0 ? {} : parseJsonWithSchema(RotateWebhookRequestSchema, body)
  if (given instanceof Problem) return problemResponse(given)
  const { topic, webhook: name } = address
  const { overlapMs = 0 } = given
  const secret = generateUrlSecret()
  const webhook = await submit(path, {
    kind: 'rotate-webhook',
    topic,
    name,
    by: caller.principal,
    hash: hashUrlSecret(secret),
    overlapMs,
  })
  if (webhook instanceof Response) return webhook
  // Return the new URL even if some broker does not confirm the change, because the URL cannot be retrieved later. Such
  // a broker rejects all webhook deliveries once its lease has expired.
  await awaitAccessPropagation(path, caller)
  return jsonResponse({ ...toView(topic, webhook, path.broker.nowMs()), url: WEBHOOK_PATH_PREFIX + secret })
}

/** Returns an error if the cluster's feature level is too low for a setting of level 7, otherwise null. */
async function requireLevel7({ broker }: ControlPathDeps, setting: string): Promise<Problem | null> {
  const needed = FEATURE_LEVELS.webhookOptions
  const behind = broker.image.featureLevel < needed ? await broker.member.catchUp() : null
  if (behind !== null) return refusalToProblem(behind)
  const { featureLevel } = broker.image
  if (featureLevel >= needed) return null
  const detail =
    `The webhook setting "${setting}" requires feature level ${needed}, but the cluster is at level ${featureLevel}. ` +
    'Run `naru cluster upgrade`.'
  return new Problem('unsupported', detail, { featureLevel, needed })
}

/** Applies the rules that the schema cannot express, and converts header and host names to lower case. */
export function parseWebhookSettings(given: PutWebhookRequest): Partial<WebhookSettings> | Problem {
  const { verify, keyPointer, tagPointer, tagHeader, idHeader, keepHeaders, ratePerS, cloudEvents } = given
  if (verify?.scheme === 'standard-webhooks' && decodeStandardWebhooksSecret(verify.secret) === null)
    return Problem.at('/verify/secret', 'must be a base64 signing secret, usually with the prefix whsec_')
  if (verify && verify.secret.trim() !== verify.secret)
    return Problem.at('/verify/secret', 'must not start or end with whitespace')
  for (const [field, pointer] of Object.entries({ keyPointer, tagPointer })) {
    if (pointer && parseJsonPointer(pointer) === null) return Problem.at(`/${field}`, 'is not well-formed Unicode')
  }
  const kept = (keepHeaders ?? []).map((name, i) => [`keepHeaders/${i}`, name] as const)
  for (const [field, name] of [...Object.entries({ tagHeader, idHeader }), ...kept]) {
    if (name && mayCarryCredential(name.toLowerCase()))
      return Problem.at(`/${field}`, `the header ${name} is reserved or may carry a credential, so it cannot be stored`)
  }
  return omitUndefined({
    verify,
    keyPointer,
    tagPointer,
    tagHeader: tagHeader && tagHeader.toLowerCase(),
    idHeader: idHeader && idHeader.toLowerCase(),
    keepHeaders: keepHeaders && [...new Set(keepHeaders.map((name) => name.toLowerCase()))],
    ratePerS,
    cloudEvents: cloudEvents && { origins: [...new Set(cloudEvents.origins.map((name) => name.toLowerCase()))] },
  })
}

/** Submits a command to the controller. Returns the affected webhook, or the error response. */
async function submit({ broker }: ControlPathDeps, command: WebhookCommand): Promise<Webhook | Response> {
  if (!isValidResourceName(command.topic)) return refusalResponse('unknown-topic', command.topic)
  if (!isValidResourceName(command.name)) {
    const detail = 'A webhook name must have 1 to 249 characters from A-Z a-z 0-9 . _ -'
    return problemResponse(new Problem('invalid', detail, { name: command.name.slice(0, 256) }))
  }
  // An older controller does not respond to a command that it does not know.
  const behind = hasFeature(broker.image, 'webhooks') ? null : await broker.member.catchUp()
  if (behind !== null) return problemResponse(refusalToProblem(behind))
  if (!hasFeature(broker.image, 'webhooks')) return refusalResponse('level-too-low', command.topic)
  const reply = await broker.member.changeWebhook(command)
  if (reply.kind === 'webhook') return reply.webhook
  return reply.kind === 'webhook-refused'
    ? refusalResponse(reply.why, command.topic)
    : problemResponse(refusalToProblem(reply))
}

export function refusalResponse(why: WebhookRefusalReason, topic: string): Response {
  switch (why) {
    case 'level-too-low':
      return problemResponse(accessRefusalToProblem({ kind: 'access-refused', why }))
    case 'unknown-topic':
      return problemResponse(refusalToProblem({ kind: why, name: topic }))
    case 'internal-topic':
      return problemResponse(refusalToProblem({ kind: why, topic }))
    case 'unknown-webhook':
      return problemResponse(new Problem(why, `Topic "${topic}" has no webhook with this name`, { topic }))
    case 'too-many-webhooks': {
      const detail =
        `A topic can have at most ${limits.WEBHOOKS_PER_TOPIC_MAX} webhooks, and a cluster at most ` +
        `${limits.WEBHOOKS_MAX}. Delete webhooks that are no longer used.`
      return problemResponse(new Problem('limit-reached', detail))
    }
  }
}

function toView(
  topic: string,
  { name, urls, settings, createdAt, createdBy, rotatedBy }: Webhook,
  nowMs: number,
): WebhookView {
  const { verify, keyPointer, tagPointer, tagHeader, idHeader, keepHeaders, ratePerS = null, cloudEvents } = settings
  const until = Math.max(...urls.map((url) => url.until ?? 0))
  return {
    topic,
    name,
    verify: verify && { scheme: verify.scheme },
    keyPointer,
    tagPointer,
    tagHeader,
    idHeader,
    keepHeaders: [...keepHeaders],
    ...(ratePerS !== null && { ratePerS }),
    ...(cloudEvents && { cloudEvents: { origins: [...cloudEvents.origins] } }),
    createdAt,
    createdBy,
    ...(rotatedBy !== undefined && { rotatedBy }),
    previousUrlExpiresAt: until > nowMs ? until : null,
  }
}
