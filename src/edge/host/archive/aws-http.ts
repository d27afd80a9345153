// The HTTP and XML handling that S3 and STS requests share.

import { getCACertificates } from 'node:tls'
import { z } from 'zod'
import { readTextFile } from '../text-file.ts'

export type AwsEnvironment = Readonly<Record<string, string | undefined>>

const ErrorSchema = z.object({ Code: z.string(), Message: z.string().default(''), Region: z.string().default('') })
/** S3 returns `Error` as the root element, and STS wraps it in `ErrorResponse`. */
const ErrorDocumentSchema = z.union([
  z.object({ Error: ErrorSchema }),
  z.object({ ErrorResponse: z.object({ Error: ErrorSchema }) }).transform(({ ErrorResponse }) => ErrorResponse),
])

/** Returns the DNS suffix of the AWS endpoints in a region. */
export function awsDomainOf(region: string): string {
  return region.startsWith('cn-') ? 'amazonaws.com.cn' : 'amazonaws.com'
}

/**
 * Creates a connection pool that respects the proxy environment variables. It trusts the CAs in `AWS_CA_BUNDLE` in
 * addition to the default CAs.
 */
export function createAwsSession({ AWS_CA_BUNDLE: bundle }: AwsEnvironment): Bun.FetchSession {
  if (!bundle) return new Bun.FetchSession()
  return new Bun.FetchSession({
    tls: { ca: [...getCACertificates('default'), readTextFile(bundle)].join('\n') },
  })
}

/** Parses an XML document. Returns null if it is malformed or does not match the schema. */
export function parseXml<Schema extends z.ZodType>(schema: Schema, text: string): z.output<Schema> | null {
  try {
    return schema.parse(Bun.XML.parse(text))
  } catch {
    return null
  }
}

/**
 * Returns the error code and message of a failed response, and the region of the bucket. Each is empty if the response
 * does not state it.
 */
export async function readAwsError(response: Response): Promise<{ code: string; message: string; region: string }> {
  const error = parseXml(ErrorDocumentSchema, await response.text())?.Error
  const region = response.headers.get('x-amz-bucket-region') ?? error?.Region ?? ''
  return { code: error?.Code ?? '', message: error?.Message ?? '', region }
}
