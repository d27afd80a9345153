// Tests the error messages for unknown and missing fields in a JSON body.

import { z } from '@hono/zod-openapi'
import { expect, test } from 'bun:test'
import { parseJsonWithSchema } from '../../../src/edge/wire/index.ts'

const bodySchema = z.strictObject({
  topics: z.array(z.string()),
  attemptsMax: z.number().optional(),
  rules: z.array(z.strictObject({ action: z.enum(['read', 'write']) })).optional(),
})

test.each([
  ['{"topics":[],"maxAttempts":3}', '/maxAttempts: unknown field: the accepted fields are topics, attemptsMax, rules'],
  ['{"topics":[],"attemptMax":3}', '/attemptMax: unknown field: did you mean attemptsMax?'],
  ['{"topics":[],"rules":[{"action":"read","x":1}]}', '/rules/0/x: unknown field: the accepted fields are action'],
  ['{}', '/topics: this field is required'],
  ['{"topics":[],"rules":[{}]}', '/rules/0/action: this field is required'],
  ['{"topics":null}', '/topics: this field is required'],
])('schema validation rejects the JSON body %s with the message "%s"', (body, detail) => {
  expect(parseJsonWithSchema(bodySchema, new TextEncoder().encode(body))).toMatchObject({ code: 'invalid', detail })
})
