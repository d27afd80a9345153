// Generates the OpenAPI 3.1 document from the route table and the API schemas. `scripts/generators/openapi.ts` writes it to
// `openapi/`. The broker serves that copy, and CI fails if it is out of date.

import { OpenAPIHono, type RouteConfig, z } from '@hono/zod-openapi'
import {
  allProblemCodes,
  PartitionNumberSchema,
  type ProblemCode,
  problemCodes,
  ProblemSchema,
  TopicNameSchema,
  ReceiptSchema,
  TransactionIdSchema,
} from '../../../src/edge/wire/index.ts'
import { ScheduledRecordIdSchema } from '../../../src/edge/frontends/api/schedules/index.ts'
import type { ControlOperation, QueryParameter } from '../../../src/edge/http/index.ts'
import type { DataEndpoint, Route } from '../../../src/edge/server/index.ts'
import { type DataOperation, dataOperations } from './data-operations.ts'
import { annotateOpenApiPaths, type DocumentedPaths } from './annotate.ts'
import { HTTP_INTRODUCTION, openApiTags } from './introductions.ts'
import { describePermissions } from './permissions.ts'

/** An object or array up to this length is put on one line, which keeps the document below 1 MiB. */
const LINE_CHARS_MAX = 1_000

type Responses = RouteConfig['responses']

/**
 * Example values for the path parameters that hold names. A parameter that is not listed here is treated as a number.
 */
const NAME_EXAMPLES: Readonly<Record<string, string>> = {
  queue: 'mail',
  topic: 'orders',
  group: 'billing',
  member: 'worker-1',
  key: 'abcdefghijkl',
  schedule: 'morning',
  webhook: 'github',
}

/** Name of the security scheme in the document. */
const SECURITY_SCHEME_NAME = 'key'

export function generateOpenApiDocument(routes: readonly Route[]): string {
  const app = new OpenAPIHono()
  for (const route of routes) {
    if (route.operation === null) continue
    const operation =
      'responses' in route.operation ? route.operation : { ...route.operation, ...dataOperations[route.operation.id] }
    const documented = 'headers' in operation ? dataRoute(operation) : controlRoute(operation)
    const responses = withErrorResponses(
      documented.responses,
      collectProblemCodes(route, operation),
      route.method === 'HEAD',
    )
    const security = route.needs === 'open' ? { security: [] } : null
    app.openAPIRegistry.registerPath({
      ...documented,
      ...security,
      description: describePermissions(route.needs),
      responses,
    })
  }
  app.openAPIRegistry.registerComponent('securitySchemes', SECURITY_SCHEME_NAME, {
    type: 'http',
    scheme: 'bearer',
    description: 'An API key, or a JWT from an issuer that the broker trusts.',
  })
  const document = app.getOpenAPI31Document({
    openapi: '3.1.0',
    info: {
      title: 'Naru',
      version: '1',
      description: HTTP_INTRODUCTION,
      license: { name: 'Apache-2.0', url: 'https://www.apache.org/licenses/LICENSE-2.0' },
    },
    servers: [{ url: 'http://localhost:7070' }],
    // Credentials are optional if authentication is disabled or anonymous callers have been granted permissions.
    security: [{ [SECURITY_SCHEME_NAME]: [] }, {}],
    tags: openApiTags(),
  })
  annotateOpenApiPaths(document.paths as DocumentedPaths)
  return `${formatJson(JSON.parse(JSON.stringify(document)))}\n`
}

/** Indents the objects and arrays that are too long for one line. */
function formatJson(value: unknown, indent = ''): string {
  const line = JSON.stringify(value)
  if (line.length <= LINE_CHARS_MAX || typeof value !== 'object') return line
  const inner = `${indent}\t`
  const [open, close] = [line[0], line.at(-1)]
  const members = Array.isArray(value)
    ? value.map((member) => formatJson(member, inner))
    : Object.entries(value!).map(([name, member]) => `${JSON.stringify(name)}: ${formatJson(member, inner)}`)
  return `${open}\n${inner}${members.join(`,\n${inner}`)}\n${indent}${close}`
}

function controlRoute(operation: ControlOperation): RouteConfig {
  const { id, method, path, tag, summary, query = [], idempotency, body, responses: answers } = operation
  const headers =
    idempotency === undefined
      ? []
      : [
          {
            name: 'Idempotency-Key',
            about: `Makes the request safe to retry. ${idempotency}`,
            shape: z.string().min(1),
          },
        ]
  const responses: Responses = {}
  for (const [status, { about, shape, mediaType = 'application/json' }] of Object.entries(answers)) {
    responses[status] =
      shape === undefined ? { description: about } : { description: about, content: { [mediaType]: { schema: shape } } }
  }
  return {
    operationId: id,
    method: method.toLowerCase() as RouteConfig['method'],
    path,
    tags: [tag],
    summary,
    request: {
      ...parameters(path, query, headers),
      ...(body === undefined
        ? null
        : {
            body: {
              required: !body.isOptional,
              content: { [body.binary?.mediaType ?? 'application/json']: { schema: body.shape } },
            },
          }),
    },
    responses,
  }
}

function dataRoute(operation: DataEndpoint & DataOperation): RouteConfig {
  const { id, method, path, tag, summary, query, headers, bodies, isBodyOptional = false, answers } = operation
  const responses: Responses = {}
  for (const [status, { about, content }] of Object.entries(answers)) {
    responses[status] = { description: about, content: contentOf(content) }
  }
  return {
    operationId: id,
    method: method.toLowerCase() as RouteConfig['method'],
    path,
    tags: [tag],
    summary,
    request: {
      ...parameters(path, query, headers),
      ...(bodies === undefined ? null : { body: { required: !isBodyOptional, content: contentOf(bodies) } }),
    },
    responses,
  }
}

function contentOf(schemas: Readonly<Record<string, z.ZodType>>): Record<string, { schema: z.ZodType }> {
  return Object.fromEntries(Object.entries(schemas).map(([mediaType, schema]) => [mediaType, { schema }]))
}

function parameters(
  path: string,
  query: readonly QueryParameter[],
  headers: readonly QueryParameter[],
): { params?: z.ZodObject; query?: z.ZodObject; headers?: z.ZodObject } {
  const names = [...path.matchAll(/\{(\w+)\}/g)].map((match) => match[1])
  return {
    ...(names.length === 0
      ? null
      : { params: z.object(Object.fromEntries(names.map((name) => [name, pathParameterSchema(name)]))) }),
    ...(query.length === 0 ? null : { query: parameterObjectSchema(query) }),
    ...(headers.length === 0 ? null : { headers: parameterObjectSchema(headers) }),
  }
}

function pathParameterSchema(name: string): z.ZodType {
  const example = NAME_EXAMPLES[name]
  if (name === 'secret') return z.string().min(1).openapi({ example: 'naruhook_Qm8' })
  if (name === 'recordKey') return z.string().min(1).openapi({ example: 'order-1001' })
  if (name === 'group')
    return z
      .string()
      .regex(/^[A-Za-z0-9._~-]{1,249}$/)
      .openapi({ example })
  if (name === 'receipt') return ReceiptSchema
  if (name === 'scheduled') return ScheduledRecordIdSchema
  if (name === 'transaction') return TransactionIdSchema
  if (name === 'broker') return z.int().min(1).max(Number.MAX_SAFE_INTEGER).openapi({ example: 1 })
  return example === undefined ? PartitionNumberSchema.openapi({ example: 0 }) : TopicNameSchema.openapi({ example })
}

function parameterObjectSchema(named: readonly QueryParameter[]): z.ZodObject {
  return z.object(
    Object.fromEntries(
      named.map(({ name, about, shape, isRequired = false }) => [
        name,
        shape.optional().openapi({ param: { name, description: about, required: isRequired } }),
      ]),
    ),
  )
}

/** Error codes that any request can receive, regardless of its route. */
const UNIVERSAL_PROBLEMS = [
  ...(['token-missing', 'token-invalid', 'token-expired', 'not-allowed', 'quota', 'issuer-unreachable'] as const),
  ...(['malformed', 'unknown-parameter', 'forbidden-host', 'forbidden-origin', 'unsupported'] as const),
  ...(['shutting-down', 'internal'] as const),
] as const
const REQUEST_BODY_PROBLEMS = ['body-too-large', 'upload-stalled', 'unsupported-media-type', 'invalid'] as const
/** Error codes of routes that are forwarded to a leader, which may be unavailable. */
const FORWARDING_PROBLEMS = ['not-leader', 'no-leader', 'loading', 'outcome-unknown'] as const
const WRITE_PROBLEMS = ['no-leader', 'disk-low', 'outcome-unknown'] as const

/** Returns the error codes that an operation declares, plus those implied by its kind of route. */
function collectProblemCodes(
  { method, leader }: Route,
  operation: ControlOperation | DataOperation,
): readonly ProblemCode[] {
  const takesBody = 'headers' in operation ? operation.bodies !== undefined : operation.body !== undefined
  const codes = new Set<ProblemCode>([
    ...operation.problems,
    ...UNIVERSAL_PROBLEMS,
    ...(takesBody ? REQUEST_BODY_PROBLEMS : []),
    ...(leader === 'any' ? [] : FORWARDING_PROBLEMS),
    ...(method === 'GET' || method === 'HEAD' ? [] : WRITE_PROBLEMS),
  ])
  // Return the codes in the order of the error catalogue.
  return allProblemCodes.filter((code) => codes.has(code))
}

/**
 * Adds one error response per HTTP status, listing all codes with that status. All use the same schema, so that
 * generated clients have a single error type.
 */
function withErrorResponses(
  declaredResponses: Responses,
  problems: readonly ProblemCode[],
  isHead: boolean,
): Responses {
  const responses = { ...declaredResponses }
  const codesByStatus = new Map<number, ProblemCode[]>()
  for (const code of problems) {
    const { status } = problemCodes[code]
    codesByStatus.set(status, [...(codesByStatus.get(status) ?? []), code])
  }
  for (const [status, codes] of codesByStatus) {
    const description = codes.map((code) => `\`${code}\`: ${problemCodes[code].title}.`).join(' ')
    responses[status] = isHead
      ? { description }
      : { description, content: { 'application/problem+json': { schema: ProblemSchema } } }
  }
  return responses
}
