// Generates the OpenAPI 3.1 document from the route table and the API schemas. `scripts/openapi.ts` writes it to
// `openapi/`, and CI fails if that copy is out of date.

import { OpenAPIHono, type RouteConfig, z } from '@hono/zod-openapi'
import {
  allProblemCodes,
  PartitionNumber,
  type ProblemCode,
  problemCodes,
  ProblemShape,
  TopicName,
} from '../wire/index.ts'
import { ReceiptText } from '../api/queues/index.ts'
import { ScheduledIdText } from '../api/schedules/index.ts'
import { TransactionText } from '../api/transactions/index.ts'
import type { Operation, QueryParameter } from '../http/index.ts'
import type { Route } from './route.ts'
import type { DataOperation } from './document/data-operations.ts'
import { annotate, type DocumentedPaths } from './document/reference/annotate.ts'
import { HTTP_INTRODUCTION, httpTags } from './document/reference/introductions.ts'

type Responses = RouteConfig['responses']

/** Example values for the path parameters that are names. Parameters without an entry default to numbers. */
const NAME_EXAMPLES: Readonly<Record<string, string>> = {
  queue: 'mail',
  topic: 'orders',
  group: 'billing',
  member: 'worker-1',
  key: 'abcdefghijkl',
  schedule: 'morning',
}

/** Name of the security scheme in the document. */
const KEY = 'key'

export function openApiText(routes: readonly Route[]): string {
  const app = new OpenAPIHono()
  for (const route of routes) {
    const { operation } = route
    if (operation === null) continue
    const documented = 'headers' in operation ? dataRoute(operation) : controlRoute(operation)
    const responses = withProblems(documented.responses, problemsOf(route, operation), route.method === 'HEAD')
    const security = route.needs === 'open' ? { security: [] } : null
    app.openAPIRegistry.registerPath({ ...documented, ...security, responses })
  }
  app.openAPIRegistry.registerComponent('securitySchemes', KEY, {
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
    // Credentials are optional if access is open or anonymous callers have grants.
    security: [{ [KEY]: [] }, {}],
    tags: httpTags(),
  })
  annotate(document.paths as DocumentedPaths)
  return `${JSON.stringify(document, null, 2)}\n`
}

function controlRoute(operation: Operation): RouteConfig {
  const { id, method, path, tag, summary, query = [], body, answers } = operation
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
      ...parameters(path, query, []),
      ...(body === undefined
        ? null
        : { body: { required: !body.isOptional, content: { 'application/json': { schema: body.shape } } } }),
    },
    responses,
  }
}

function dataRoute(operation: DataOperation): RouteConfig {
  const { id, method, path, tag, summary, query, headers, bodies, answers } = operation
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
      ...(bodies === undefined ? null : { body: { required: true, content: contentOf(bodies) } }),
    },
    responses,
  }
}

function contentOf(shapes: Readonly<Record<string, z.ZodType>>): Record<string, { schema: z.ZodType }> {
  return Object.fromEntries(Object.entries(shapes).map(([mediaType, schema]) => [mediaType, { schema }]))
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
      : { params: z.object(Object.fromEntries(names.map((name) => [name, pathShape(name)]))) }),
    ...(query.length === 0 ? null : { query: optionals(query) }),
    ...(headers.length === 0 ? null : { headers: optionals(headers) }),
  }
}

function pathShape(name: string): z.ZodType {
  const example = NAME_EXAMPLES[name]
  if (name === 'receipt') return ReceiptText
  if (name === 'scheduled') return ScheduledIdText
  if (name === 'transaction') return TransactionText
  if (name === 'broker') return z.int().min(1).max(Number.MAX_SAFE_INTEGER).openapi({ example: 1 })
  return example === undefined ? PartitionNumber.openapi({ example: 0 }) : TopicName.openapi({ example })
}

function optionals(named: readonly QueryParameter[]): z.ZodObject {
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
const EVERYWHERE = [
  ...(['token-missing', 'token-invalid', 'token-expired', 'not-allowed', 'quota', 'issuer-unreachable'] as const),
  ...(['malformed', 'unknown-parameter', 'forbidden-host', 'forbidden-origin', 'unsupported'] as const),
  ...(['shutting-down', 'internal'] as const),
] as const
const OF_BODIES = ['body-too-large', 'upload-stalled', 'unsupported-media-type', 'invalid'] as const
/** Error codes of routes that are forwarded to a leader, which may be unavailable. */
const OF_LEADERS = ['not-leader', 'no-leader', 'loading', 'outcome-unknown'] as const
const OF_CHANGES = ['no-leader', 'disk-low', 'outcome-unknown'] as const

/** Returns the error codes that an operation declares, plus those implied by its kind of route. */
function problemsOf({ method, leader }: Route, operation: Operation | DataOperation): readonly ProblemCode[] {
  const takesBody = 'headers' in operation ? operation.bodies !== undefined : operation.body !== undefined
  const codes = new Set<ProblemCode>([
    ...operation.problems,
    ...EVERYWHERE,
    ...(takesBody ? OF_BODIES : []),
    ...(leader === 'any' ? [] : OF_LEADERS),
    ...(method === 'GET' || method === 'HEAD' ? [] : OF_CHANGES),
  ])
  // Return the codes in the order of the error catalogue.
  return allProblemCodes.filter((code) => codes.has(code))
}

/**
 * Adds one error response per HTTP status, listing all codes with that status. All use the same schema, so that
 * generated clients have a single error type.
 */
function withProblems(answers: Responses, problems: readonly ProblemCode[], isHead: boolean): Responses {
  const responses = { ...answers }
  const codesByStatus = new Map<number, ProblemCode[]>()
  for (const code of problems) {
    const { status } = problemCodes[code]
    codesByStatus.set(status, [...(codesByStatus.get(status) ?? []), code])
  }
  for (const [status, codes] of codesByStatus) {
    const description = codes.map((code) => `\`${code}\`: ${problemCodes[code].title}.`).join(' ')
    responses[status] = isHead
      ? { description }
      : { description, content: { 'application/problem+json': { schema: ProblemShape } } }
  }
  return responses
}
