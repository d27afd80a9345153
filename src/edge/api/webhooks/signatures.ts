// Verifies the signature of a webhook delivery over the exact bytes of its body. All schemes use HMAC-SHA256:
//
//   github              X-Hub-Signature-256: sha256=<hex>            over the body
//   stripe              Stripe-Signature: t=<seconds>,v1=<hex>,…     over "<seconds>.<body>"
//   standard-webhooks   webhook-signature: v1,<base64> …             over "<webhook-id>.<webhook-timestamp>.<body>"

import { createHash, createHmac, timingSafeEqual } from 'node:crypto'
import type { WebhookScheme } from '../../../core/cluster/index.ts'
import type { RequestHeaderMap } from '../../http/index.ts'
import { Problem } from '../../wire/index.ts'

/** The result of a successful signature check. */
export interface VerifiedWebhookDelivery {
  /** Identifies the delivery for deduplication. It derives from signed data only, so a replay cannot change it. */
  readonly id: string
  /** The signed time of this attempt in Unix milliseconds, or null if the scheme signs none. */
  readonly signedAtMs: number | null
}

type Verifier = (secret: string, headers: RequestHeaderMap, body: Uint8Array) => VerifiedWebhookDelivery | Problem

const SECONDS = /^[0-9]{1,12}$/
/**
 * Matches a webhook id that contains a timestamp. With such an id, the signed text would be ambiguous: it could be
 * split into id, timestamp and body in more than one way.
 */
const AMBIGUOUS_ID = /\.[0-9]{10}(?:\.|$)/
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
    return { id: readStripeEventId(body) ?? sha256(body), signedAtMs: Number(seconds) * 1_000 }
  },

  'standard-webhooks'(secret, headers, body) {
    const { 'webhook-id': id = '', 'webhook-timestamp': seconds = '', 'webhook-signature': signatures } = headers
    if (id === '' || AMBIGUOUS_ID.test(id)) return missingHeaderProblem('webhook-id')
    if (!SECONDS.test(seconds)) return missingHeaderProblem('webhook-timestamp')
    if (signatures === undefined) return missingHeaderProblem('webhook-signature')
    const key = decodeStandardWebhooksSecret(secret)
    if (key === null) return mismatchProblem()
    const expected = `v1,${createHmac('sha256', key).update(`${id}.${seconds}.`).update(body).digest('base64')}`
    return includesSignature(signatures.split(' '), expected)
      ? { id, signedAtMs: Number(seconds) * 1_000 }
      : mismatchProblem()
  },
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

/** Returns the id of a Stripe event, which is the same in every attempt although other fields may change. */
function readStripeEventId(body: Uint8Array): string | null {
  try {
    const event = JSON.parse(decoder.decode(body)) as { id?: unknown } | null
    return typeof event?.id === 'string' ? event.id : null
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
