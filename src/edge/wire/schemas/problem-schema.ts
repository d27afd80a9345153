// The schema of a problem document, used for the OpenAPI document and for validation in tests. Responses are built from
// `Problem`, not from this schema.

import { z } from '@hono/zod-openapi'
import { allProblemCodes } from '../problems/problem-code.ts'

export const ProblemSchema = z
  .looseObject({
    type: z
      .string()
      .openapi({ example: 'urn:naru:problem:unknown-topic' })
      .describe('URI that identifies the error: `urn:naru:problem:` followed by the code.'),
    title: z.string().describe('Short summary of the error code. It is the same for every occurrence.'),
    status: z.int().min(400).max(599).describe('HTTP status code.'),
    detail: z
      .string()
      .describe('Human-readable explanation of this occurrence. The wording can change between versions.'),
    code: z
      .enum(allProblemCodes)
      .describe('Stable, machine-readable error code. Clients should branch on this field. See /docs/manual/errors.'),
    outcome: z
      .enum(['none', 'partial', 'unknown'])
      .describe(
        'Effect of the failed request. `none`: it had no effect. `partial`: part of it was applied, as the other ' +
          'fields describe. `unknown`: it may have been applied, so check the state or retry idempotently.',
      ),
    retryable: z.boolean().describe('True if the same request may succeed when it is retried later.'),
    errors: z
      .array(
        z.object({
          pointer: z.string().describe('JSON Pointer to the invalid value in the request body.'),
          message: z.string().describe('Explanation of why the value is invalid.'),
        }),
      )
      .optional()
      .describe('The individual validation errors in the request body.'),
  })
  .openapi('Problem', {
    description:
      'An error in the RFC 9457 format. Depending on `code`, additional fields carry the values needed to recover, ' +
      'such as offsets or limits.',
  })
