// Verifies the signature of a webhook delivery over the exact bytes of its body. All schemes use HMAC-SHA256:
//
//   github              X-Hub-Signature-256: sha256=<hex>            over the body
//   stripe              Stripe-Signature: t=<seconds>,v1=<hex>,…     over "<seconds>.<body>"
//   standard-webhooks   webhook-signature: v1,<base64> …             over "<webhook-id>.<webhook-timestamp>.<body>"
//   slack               X-Slack-Signature: v0=<hex>                  over "v0:<X-Slack-Request-Timestamp>:<body>"
//
// Svix sends the Standard Webhooks headers with the prefix `svix-`.

import { createHash, createHmac, timingSafeEqual } from 'node:crypto'
import type { WebhookScheme } from '../../../../core/cluster/metadata/index.ts'
import type { RequestHeaderMap } from '../../../http/index.ts'
import { Problem } from '../../../wire/index.ts'

/** The result of a successful signature check. */
export interface VerifiedWebhookDelivery {
  /** Identifies the delivery for deduplication. It derives from signed data only, so a replay cannot change it. */
  readonly id: string
  /** The signed time of this attempt in Unix milliseconds, or null if the scheme signs none. */
  readonly signedAtMs: number | null
  /** Set if the request is a handshake instead of an event. The response must contain this text. */
  readonly challenge?: string
}

type Verifier = (secret: string, headers: RequestHeaderMap, body: Uint8Array) => VerifiedWebhookDelivery | Problem

const SECONDS = /^[0-9]{1,12}$/
const ID_WITH_TIMESTAMP = /\.[0-9]{10}(?:\.|$)/
const decoder = new TextDecoder()

export const SIGNATURE_VERIFIERS: Readonly<Record<WebhookScheme, Verifier>> = {
  github(secret, headers, body) {
    const signature = headers['x-hub-signature-256']
    if (signature === undefined) return missingHeaderProblem('X-Hub-Signature-256')
    const expected = `sha256=${createHmac('sha256', secret).update(body).digest('hex')}`
    // GitHub does not sign X-GitHub-Delivery, so the body identifies the delivery.
    return includesSignature([signature], expected) ? { id: sha256(body), signedAtMs: null } : mismatchProblem()
  },

  stripe(secret, headers, body) {
    const fields = headers['stripe-signature']?.split(',') ?? []
    const seconds = fields.findLast((field) => field.startsWith('t='))?.slice('t='.length) ?? ''
    if (!SECONDS.test(seconds)) return missingHeaderProblem('Stripe-Signature')
    const expected = `v1=${createHmac('sha256', secret).update(`${seconds}.`).update(body).digest('hex')}`
    if (!includesSignature(fields, expected)) return mismatchProblem()
    // The event id is the same in every attempt, although other fields may change.
    const id = parseJsonFields(body)?.['id']
    return { id: typeof id === 'string' ? id : sha256(body), signedAtMs: Number(seconds) * 1_000 }
  },

  'standard-webhooks'(secret, headers, body) {
    const isSvix = headers['webhook-signature'] === undefined && headers['svix-signature'] !== undefined
    const prefix = isSvix ? 'svix' : 'webhook'
    const {
      [`${prefix}-id`]: id = '',
      [`${prefix}-timestamp`]: seconds = '',
      [`${prefix}-signature`]: signatures,
    } = headers
    if (id === '' || isAmbiguousId(id, body)) return missingHeaderProblem(`${prefix}-id`)
    if (!SECONDS.test(seconds)) return missingHeaderProblem(`${prefix}-timestamp`)
    if (signatures === undefined) return missingHeaderProblem('webhook-signature')
    const key = decodeStandardWebhooksSecret(secret)
    if (key === null) return mismatchProblem()
    const expected = `v1,${createHmac('sha256', key).update(`${id}.${seconds}.`).update(body).digest('base64')}`
    return includesSignature(signatures.split(' '), expected)
      ? { id, signedAtMs: Number(seconds) * 1_000 }
      : mismatchProblem()
  },

  slack(secret, headers, body) {
    const { 'x-slack-request-timestamp': seconds = '', 'x-slack-signature': signature } = headers
    if (!SECONDS.test(seconds)) return missingHeaderProblem('X-Slack-Request-Timestamp')
    if (signature === undefined) return missingHeaderProblem('X-Slack-Signature')
    const expected = `v0=${createHmac('sha256', secret).update(`v0:${seconds}:`).update(body).digest('hex')}`
    if (!includesSignature([signature], expected)) return mismatchProblem()
    const { type, challenge, event_id: id } = parseJsonFields(body) ?? {}
    return {
      id: typeof id === 'string' ? id : `${seconds}:${sha256(body)}`,
      signedAtMs: Number(seconds) * 1_000,
      ...(type === 'url_verification' && typeof challenge === 'string' && { challenge }),
    }
  },
}

/**
 * Returns true if the id may be the id and timestamp of another request, followed by the start of that request's body.
 * Both requests would have the same signature. An id that was made from a JSON body contains a bracket or a quote.
 */
function isAmbiguousId(id: string, body: Uint8Array): boolean {
  return ID_WITH_TIMESTAMP.test(id) && (/[{["]/.test(id) || parseJsonFields(body) === null)
}

/** Returns the key in a Standard Webhooks secret, or null if the secret is empty or not base64. */
export function decodeStandardWebhooksSecret(secret: string): Uint8Array | null {
  const base64 = secret.replace(/^whsec_/, '')
  return /^[A-Za-z0-9+/]{2,}={0,2}$/.test(base64) ? Buffer.from(base64, 'base64') : null
}

/** Compares each candidate in constant time. A sender that rotates its secret sends several signatures. */
function includesSignature(candidates: readonly string[], expected: string): boolean {
  const wanted = Buffer.from(expected)
  return candidates.some((candidate) => {
    const given = Buffer.from(candidate)
    return given.length === wanted.length && timingSafeEqual(given, wanted)
  })
}

/** Returns the fields of a body that is a JSON object or array, and null for any other body. */
function parseJsonFields(body: Uint8Array): Readonly<Record<string, unknown>> | null {
  try {
    const value: unknown = JSON.parse(decoder.decode(body))
    return typeof value === 'object' ? (value as Record<string, unknown> | null) : null
  } catch {
    return null
  }
}

function sha256(body: Uint8Array): string {
  return createHash('sha256').update(body).digest('hex')
}

function missingHeaderProblem(header: string): Problem {
  return new Problem(
    'signature-invalid',
    `This webhook requires a signature, but the ${header} header is missing or malformed`,
  )
}

function mismatchProblem(): Problem {
  return new Problem(
    'signature-invalid',
    'The signature does not match the body. Check that the sender and the webhook have the same signing secret.',
  )
}
