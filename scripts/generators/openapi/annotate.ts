// Adds descriptions, response headers and examples to a generated OpenAPI document. They are separate from the route
// table, so that the broker does not build them at startup.

import { operationDescriptions } from './descriptions.ts'
import type { OperationExample } from './examples/example-session.ts'
import { readRecordings } from './examples/recordings.ts'
import { pathParameterDescriptions, responseHeaderDescriptions } from './parameters.ts'

interface Body {
  content?: Record<string, { example?: unknown }>
  headers?: Record<string, object>
}

interface DocumentedOperation {
  operationId: string
  description?: string | undefined
  parameters?: {
    name: string
    in: string
    description?: string | undefined
    example?: unknown
    schema: { description?: string }
  }[]
  requestBody?: Body
  responses: Record<string, Body>
}

export type DocumentedPaths = Record<string, Record<string, DocumentedOperation>>

/**
 * Annotates the operations in `paths` in place. An operation that has no annotations is left unchanged, and the test of
 * the API reference reports it.
 */
export function annotateOpenApiPaths(paths: DocumentedPaths): void {
  const descriptions = operationDescriptions()
  const examples = readRecordings()
  const pathParameters = pathParameterDescriptions()
  const headers = responseHeaderDescriptions()
  for (const operation of Object.values(paths).flatMap((methods) => Object.values(methods))) {
    const id = operation.operationId
    operation.description = descriptions[id] && `${descriptions[id]}\n\n${operation.description}`
    for (const parameter of operation.parameters ?? []) {
      if (parameter.in !== 'path') continue
      parameter.description = pathParameters[parameter.name]
      // Remove the description, because path parameters share schemas. For example, a group name uses the schema of a
      // topic name, but the description of that schema does not fit a group.
      delete parameter.schema.description
    }
    if (headers[id] !== undefined) addHeaders(operation.responses['200'], headers[id])
    if (examples[id] !== undefined) addExample(operation, examples[id])
  }
}

function addHeaders(response: Body, descriptions: Readonly<Record<string, string>>): void {
  response.headers = {}
  for (const [name, description] of Object.entries(descriptions)) {
    response.headers[name] = { description, schema: { type: 'string' } }
  }
}

function addExample(
  operation: DocumentedOperation,
  { parameters = {}, body, status, response }: OperationExample,
): void {
  for (const parameter of operation.parameters ?? []) {
    if (parameter.name in parameters) parameter.example = parameters[parameter.name]
  }
  setExample(operation.requestBody, body)
  setExample(operation.responses[status], response)
}

/** Attach the example to the JSON media type. If the body has no JSON media type, attach it to the first one. */
function setExample(body: Body | undefined, example: unknown): void {
  if (body?.content === undefined || example === undefined) return
  const media = body.content['application/json'] ?? Object.values(body.content)[0]
  media.example = example
}
