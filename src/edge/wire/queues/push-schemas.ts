// Request and response schemas of the settings with which a queue pushes its records to a URL.

import { z } from '@hono/zod-openapi'
import { limits } from '../../../core/foundation/base/index.ts'
import { PUSH_SETTINGS } from '../../../core/services/queues/index.ts'
import { settingRequestFields, settingResponseFields } from './setting-schemas.ts'

const HEADER_NAME = /^[A-Za-z0-9_-]{1,64}$/
/** Printable ASCII only, so that a value cannot end its header line. */
const HEADER_VALUE = /^[ -~]*$/
export const SECRET_ROTATION_GRACE_MS_DEFAULT = 86_400_000

export const PushRequestSchema = z
  .strictObject({
    url: z
      .string()
      .max(limits.QUEUE_PUSH_URL_CHARS_MAX)
      .regex(/^https?:\/\/[^ ]+$/, 'must be an http:// or https:// URL')
      .describe("URL that receives one POST request per record. The broker's `--push-allow` setting must allow it.")
      .openapi({ example: 'https://hooks.example.org/orders' }),
    ...settingRequestFields(PUSH_SETTINGS),
    headers: z
      .record(
        z.string(),
        z
          .string()
          .max(limits.QUEUE_PUSH_HEADER_CHARS_MAX)
          .regex(HEADER_VALUE, 'must contain only printable ASCII characters'),
      )
      .optional()
      .describe(
        'Additional request headers, such as `Authorization`. Their values are never returned. If this field is ' +
          'omitted, the stored headers are kept, unless the scheme, host or port of the URL changes.',
      )
      .meta({ maxProperties: limits.QUEUE_PUSH_HEADERS_MAX, propertyNames: { pattern: HEADER_NAME.source } }),
  })
  .nullable()
  .optional()
  .describe(
    'Makes the broker send each record to a URL. Null stops pushing and deletes the signing secret. Requires the ' +
      '`push` permission on the topic. If the queue has the default retry settings, enabling push changes them to 9 ' +
      'attempts over about 24 hours.',
  )

export type PushRequestBody = NonNullable<z.output<typeof PushRequestSchema>>

export function isValidPushHeaderName(name: string): boolean {
  return HEADER_NAME.test(name)
}

const timeOrNull = (about: string): z.ZodNullable<z.ZodString> =>
  z.string().nullable().describe(`${about}, in RFC 3339 format. Null if there is none.`)
const SigningSecret = z.string().openapi({ example: 'whsec_YW4gZXhhbXBsZSBvZiBhIHNpZ25pbmcgc2VjcmV0Li4=' })

export const QueuePushSchema = z
  .object({
    url: z
      .string()
      .describe('URL that receives the records. A caller without the `push` permission sees only its origin.'),
    ...settingResponseFields(PUSH_SETTINGS),
    headerNames: z.array(z.string()).describe('Names of the additional request headers, in lower case.'),
    setBy: z
      .string()
      .optional()
      .describe(
        'Principal that set the URL. Omitted if the caller lacks the `push` permission, or if the URL was set before version 0.3.0.',
      ),
    pauseReason: z.string().optional().describe('Why the broker has paused the queue. Present until it is resumed.'),
    secret: SigningSecret.optional().describe(
      'Secret that the endpoint uses to verify request signatures. It is returned only once, when push is enabled.',
    ),
    status: z
      .object({
        state: z
          .enum(['up', 'down'])
          .describe(
            'Health of the endpoint. It is `down` after several records in a row could not be delivered. The broker ' +
              'then tests the endpoint at growing intervals until a request succeeds.',
          ),
        inFlight: z.int().describe('Number of requests in flight.'),
        lastSuccessAt: timeOrNull('Time of the last 2xx response'),
        lastFailureAt: timeOrNull('Time of the last failed request'),
        lastFailure: z.string().nullable().describe('Reason for the last failed request, such as `HTTP 503`, or null.'),
        failedShare: z
          .number()
          .optional()
          .describe(
            'Share of requests that failed in about the last minute of activity, from 0 to 1. Omitted if none did.',
          ),
        uncountedFailures: z
          .int()
          .optional()
          .describe(
            'Total number of failed requests that have used up no attempt, as during an outage, if any. ' +
              'The `failed` total of the queue has the others.',
          ),
        downSince: timeOrNull('Time when the endpoint was marked as down'),
        nextProbeAt: timeOrNull('Earliest time at which the broker sends the next request'),
        retryAfterUntil: z
          .string()
          .optional()
          .describe(
            'Time until which the endpoint has stopped the queue with `Retry-After`, in RFC 3339 format. Resuming ' +
              'the queue ends the wait. Present only during such a wait.',
          ),
      })
      .describe(
        'State of the endpoint. Only the outage and `uncountedFailures` outlast a move of the queue or a restart.',
      ),
  })
  .openapi('QueuePush', { description: 'Push settings and endpoint state. Present only if the queue pushes to a URL.' })

export const RotatePushSecretRequestSchema = z
  .strictObject({
    graceMs: z
      .int()
      .min(0)
      .max(limits.QUEUE_PUSH_GRACE_MS_MAX)
      .optional()
      .describe(
        'Time in milliseconds for which requests also carry a signature made with the old secret. Defaults to ' +
          `${SECRET_ROTATION_GRACE_MS_DEFAULT} (24 hours). 0 also retires the secrets of earlier rotations.`,
      ),
  })
  .openapi('PushSecretRotation')

export const RotatedPushSecretSchema = z
  .object({
    secret: SigningSecret.describe('The new signing secret. It is returned only in this response.'),
    previousExpiresAt: z
      .string()
      .nullable()
      .describe(
        'Time when the broker stops signing requests with the old secret, in RFC 3339 format. Null if `graceMs` was 0.',
      ),
  })
  .openapi('PushSecret')
