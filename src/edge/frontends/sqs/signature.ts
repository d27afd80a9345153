// Parses and verifies AWS Signature Version 4. The broker has only the signing hash of an API key (see
// auth/key-text.ts), which yields the same signatures as the key itself.

import { createHmac, hash, timingSafeEqual } from 'node:crypto'
import { formatCanonicalQuery } from '../../host/index.ts'
import type { HttpRequestContext, RequestHeaderMap } from '../../http/index.ts'
import { SqsError } from './errors.ts'

export interface RequestSignature {
  readonly keyId: string
  readonly region: string
  /** The signing time, such as `20260101T120000Z`. */
  readonly time: string
  readonly signedHeaders: readonly string[]
  readonly signature: string
}

const ALGORITHM = 'AWS4-HMAC-SHA256'
const CLOCK_SKEW_MS_MAX = 15 * 60_000
const CREDENTIAL = String.raw`([^/, ]{1,128})/(\d{8})/([\w-]{0,64})/([\w-]{1,64})/aws4_request`
const AUTHORIZATION = new RegExp(
  `^${ALGORITHM} +Credential=${CREDENTIAL}, *SignedHeaders=([a-z0-9_;-]{1,2048}), *Signature=([0-9a-f]{64})$`,
)
const TIME = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/
const DEFAULT_REGION = 'us-east-1'
const SIGNING_KEYS_MAX = 1_024

/** The derived keys by signing hash and scope. Only a valid signature adds a key, and the oldest key is evicted first. */
const signingKeys = new Map<string, Buffer>()

/** Returns the region that the client has signed its request for, without verifying anything. */
export function regionOf({ authorization = '' }: RequestHeaderMap): string {
  return AUTHORIZATION.exec(authorization)?.[3] || DEFAULT_REGION
}

/** Parses the signature of a request, and checks everything about it that requires neither the secret nor the body. */
export function parseSignature(headers: RequestHeaderMap, nowMs: number): RequestSignature {
  const [, keyId, date, region, service, names, signature] = AUTHORIZATION.exec(headers['authorization'] ?? '') ?? []
  if (keyId === undefined)
    throw new SqsError('IncompleteSignature', 'The Authorization header must contain an AWS Signature Version 4.')
  if (service !== 'sqs')
    throw new SqsError('InvalidAction', `The request is signed for the service ${service}. Naru serves only SQS.`)
  const signedHeaders = names.split(';')
  const isUnsigned = (name: string): boolean => !signedHeaders.includes(name)
  if (isUnsigned('host') || (headers['x-amz-target'] !== undefined && isUnsigned('x-amz-target')))
    throw new SqsError('IncompleteSignature', 'The Host and X-Amz-Target headers must be signed.')
  const time = headers['x-amz-date'] ?? ''
  const signedAtMs = TIME.test(time) ? Date.parse(time.replace(TIME, '$1-$2-$3T$4:$5:$6Z')) : Number.NaN
  if (Number.isNaN(signedAtMs) || !time.startsWith(date))
    throw new SqsError(
      'IncompleteSignature',
      'X-Amz-Date must have the form 20260101T120000Z and the date of the credential.',
    )
  if (Math.abs(nowMs - signedAtMs) > CLOCK_SKEW_MS_MAX) {
    const now = new Date(nowMs).toISOString()
    throw new SqsError(
      'SignatureDoesNotMatch',
      `Signature expired: ${time} is more than 15 minutes from the broker's time, ${now}.`,
    )
  }
  return { keyId, region, time, signedHeaders, signature }
}

/** Whether the secret with this signing hash has signed the POST request. Its path must need no percent-encoding. */
export function isSignedBy(
  signingHash: string,
  { region, time, signedHeaders, signature }: RequestSignature,
  { path, queryText, headers }: Pick<HttpRequestContext, 'path' | 'queryText' | 'headers'>,
  bodyHash: string,
): boolean {
  const valueOf = (name: string): string =>
    Object.hasOwn(headers, name) ? headers[name]!.trim().replace(/\s+/g, ' ') : ''
  const query = queryText === '' ? '' : formatCanonicalQuery(new URLSearchParams(queryText))
  const lines = signedHeaders.map((name) => `${name}:${valueOf(name)}`)
  const request = ['POST', path, query, ...lines, '', signedHeaders.join(';'), bodyHash].join('\n')
  const scope = `${time.slice(0, 8)}/${region}/sqs/aws4_request`
  const cacheKey = `${signingHash}/${scope}`
  const cached = signingKeys.get(cacheKey)
  const key = cached ?? scope.split('/').reduce(hmacSha256, Buffer.from(signingHash, 'hex'))
  const expected = hmacSha256(key, `${ALGORITHM}\n${time}\n${scope}\n${hash('sha256', request)}`)
  if (!timingSafeEqual(expected, Buffer.from(signature, 'hex'))) return false
  if (cached === undefined) {
    if (signingKeys.size >= SIGNING_KEYS_MAX) signingKeys.delete(signingKeys.keys().next().value!)
    signingKeys.set(cacheKey, key)
  }
  return true
}

function hmacSha256(key: Buffer, text: string): Buffer {
  return createHmac('sha256', key).update(text).digest()
}
