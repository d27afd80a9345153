// The rules by which Amazon S3 refuses a request, and which other S3 servers relax. The caller has only the permissions
// of the IAM policy in the manual.

import { SignatureV4 } from '@smithy/signature-v4'
import { createHash, createHmac } from 'node:crypto'
import { readDocExample } from '../../support/doc-examples.ts'

export const ENCRYPTION_HEADER = 'x-amz-server-side-encryption'
export const KMS_KEY_HEADER = `${ENCRYPTION_HEADER}-aws-kms-key-id`
const CLOCK_SKEW_MS_MAX = 15 * 60_000
const KEY_BYTES_MAX = 1_024
const AUTHORIZATION = /^AWS4-HMAC-SHA256 Credential=([^/]+)\/\d{8}\/([^/]+)\/s3\/aws4_request, ?SignedHeaders=([^,]+),/
const OBJECT_ACTIONS = { GET: 's3:GetObject', PUT: 's3:PutObject', DELETE: 's3:DeleteObject' }

export interface S3Request {
  readonly method: string
  readonly url: URL
  readonly headers: Record<string, string>
  /** The object key, or an empty string in a request for the bucket. */
  readonly key: string
}

export interface BucketRules {
  readonly bucket: string
  readonly region: string
  /** Takes the place of the example's prefix in the policy. It is empty or ends with a slash. */
  readonly prefix: string
  /** If it is omitted, the signature itself is not checked. */
  readonly secretAccessKey?: string
}

export function errorResponse(status: number, code: string, message = '', fields = '', headers = {}): Response {
  const body = `<Error><Code>${code}</Code><Message>${message}</Message>${fields}</Error>`
  return new Response(body, { status, headers })
}

/** Returns Amazon's error response, or null if it accepts the request. */
export async function findRefusal(request: S3Request, rules: BucketRules): Promise<Response | null> {
  const { method, headers, key } = request
  const [, accessKeyId, region, names] = AUTHORIZATION.exec(headers['authorization'] ?? '') ?? []
  if (accessKeyId === undefined) return errorResponse(403, 'AccessDenied', 'Access Denied')
  if (region !== rules.region)
    return errorResponse(400, 'AuthorizationHeaderMalformed', 'The region is wrong', `<Region>${rules.region}</Region>`)
  if (headers['x-amz-content-sha256'] === undefined)
    return errorResponse(400, 'InvalidRequest', 'Missing required header for this request: x-amz-content-sha256')
  const unsigned = new Set(Object.keys(headers)).difference(new Set(names.split(';')))
  if ([...unsigned].some((name) => /^(host$|content-md5$|content-type$|x-amz-)/.test(name)))
    return errorResponse(403, 'AccessDenied', 'There were headers present in the request which were not signed')
  if (!(Math.abs(signingDateOf(request).getTime() - Date.now()) <= CLOCK_SKEW_MS_MAX))
    return errorResponse(403, 'RequestTimeTooSkewed')
  const { secretAccessKey } = rules
  if (secretAccessKey !== undefined) {
    const expected = await signLikeAmazon(request, { accessKeyId, secretAccessKey }, region, unsigned)
    if (expected !== headers['authorization']) return errorResponse(403, 'SignatureDoesNotMatch')
  }
  if (method === 'PUT' && headers['content-length'] === undefined) return errorResponse(411, 'MissingContentLength')
  if (Buffer.byteLength(key) > KEY_BYTES_MAX) return errorResponse(400, 'KeyTooLongError')
  const { [ENCRYPTION_HEADER]: algorithm, [KMS_KEY_HEADER]: kmsKey } = headers
  if ((algorithm && method !== 'PUT') || (kmsKey && !algorithm?.startsWith('aws:kms')))
    return errorResponse(400, 'InvalidArgument')
  if (
    kmsKey &&
    !STATEMENTS.some(({ Action, Resource }) => Resource === kmsKey && Action.includes('kms:GenerateDataKey'))
  )
    return errorResponse(403, 'AccessDenied', 'No policy allows kms:GenerateDataKey')
  const action = key === '' ? method === 'GET' && 's3:ListBucket' : OBJECT_ACTIONS[method]
  return isAllowed(action, key, rules) ? null : errorResponse(403, 'AccessDenied', `No policy allows ${action}`)
}

/** A caller who may not list the bucket cannot tell a missing object from a forbidden one. */
export function missingObjectResponse(rules: BucketRules): Response {
  return isAllowed('s3:ListBucket', '', rules) ? errorResponse(404, 'NoSuchKey') : errorResponse(403, 'AccessDenied')
}

const { Statement: STATEMENTS } = JSON.parse(readDocExample('s3-policy'))

function isAllowed(action: string, key: string, { bucket, prefix }: BucketRules): boolean {
  const target = `arn:aws:s3:::${bucket}${key === '' ? '' : `/${key}`}`
  return STATEMENTS.some(({ Effect, Action, Resource, ...others }) => {
    if (Effect !== 'Allow' || Object.keys(others).length > 0) throw new Error('the policy has unsupported fields')
    const resource = Resource.replace('/naru/', () => `/${prefix}`).replace('my-bucket', bucket)
    const covers = resource.endsWith('*') ? target.startsWith(resource.slice(0, -1)) : target === resource
    return covers && [Action].flat().includes(action)
  })
}

class Sha256 {
  #hash
  constructor(secret) {
    this.#hash = secret === undefined ? createHash('sha256') : createHmac('sha256', secret)
  }
  update(data) {
    this.#hash.update(data)
  }
  async digest() {
    return this.#hash.digest()
  }
}

function signingDateOf({ headers }: Pick<S3Request, 'headers'>): Date {
  return new Date(headers['x-amz-date']?.replace(/(....)(..)(..T..)(..)/, '$1-$2-$3:$4:'))
}

/** Returns the `Authorization` header that Amazon's own signer gives a request. */
export async function signLikeAmazon(
  { method, url, headers }: Omit<S3Request, 'key'>,
  credentials: { accessKeyId: string; secretAccessKey: string },
  region: string,
  unsignableHeaders: Set<string>,
): Promise<string> {
  const signer = new SignatureV4({
    credentials: { ...credentials, sessionToken: headers['x-amz-security-token'] },
    region,
    service: 's3',
    sha256: Sha256,
    uriEscapePath: false,
  })
  const query = Object.fromEntries(url.searchParams)
  const signed = await signer.sign(
    { method, protocol: url.protocol, hostname: url.hostname, path: url.pathname, query, headers },
    { signingDate: signingDateOf({ headers }), unsignableHeaders },
  )
  return signed.headers['authorization']
}
