// Extracts the HTTP and WebSocket surface from the documents that a running broker serves.

import type { BrokerProcess } from '../../support/broker-process.ts'
import { type Field, mapValues, type Operation, type Schema, type Surface } from './surface.ts'

type Content = Record<string, { schema?: Schema }>

interface Parameter {
  $ref?: string
  in: string
  name: string
  required?: boolean
  schema?: Schema
}

interface DocumentedOperation {
  operationId: string
  parameters?: Parameter[]
  requestBody?: { required?: boolean; content: Content }
  responses: Record<string, { description: string; headers?: Record<string, Parameter>; content?: Content }>
}

interface OpenApi {
  paths: Record<string, Record<string, DocumentedOperation>>
  components: { schemas: Record<string, Schema>; parameters?: Record<string, Parameter> }
}

interface AsyncApi {
  channels: Record<string, { address: string; messages: Record<string, { name: string; payload: Schema }> }>
  operations: Record<string, { action: string; channel: { $ref: string } }>
  components: { schemas: Record<string, Schema> }
}

type ApiSurface = Pick<Surface, 'operations' | 'schemas' | 'errorCodes' | 'corsHeaders' | 'messages' | 'messageSchemas'>

const PLAIN_KEYWORDS = new Set(
  'type enum required pattern default minimum maximum minLength maxLength minItems maxItems minProperties maxProperties'.split(
    ' ',
  ),
)

export async function extractApi(broker: BrokerProcess): Promise<ApiSurface> {
  const openApi = await broker.call<OpenApi>('GET', '/openapi.json')
  const asyncApi = await broker.call<AsyncApi>('GET', '/asyncapi.json')
  const schemas = mapValues(openApi.components.schemas, stripAnnotations)
  const codes = schemas['Problem'].properties!['code'].enum!
  const operations: Surface['operations'] = {}
  const errorCodes: Surface['errorCodes'] = {}
  for (const [path, methods] of Object.entries(openApi.paths)) {
    for (const [method, operation] of Object.entries(methods)) {
      operations[`${method.toUpperCase()} ${path}`] = extractOperation(operation, openApi)
      // The document maps codes to statuses only in the descriptions of error responses, where each code starts an entry.
      for (const [status, { description }] of Object.entries(operation.responses)) {
        for (const [, code] of description.matchAll(/`([a-z-]+)`:/g)) {
          if (isError(status) && codes.includes(code)) errorCodes[code] = Number(status)
        }
      }
    }
  }
  const messages: Surface['messages'] = {}
  for (const { action, channel } of Object.values(asyncApi.operations)) {
    const { address, messages: carried } = asyncApi.channels[lastSegment(channel.$ref)]
    for (const { name, payload } of Object.values(carried)) {
      messages[`${action} ${address} ${name}`] = stripAnnotations(payload)
    }
  }
  const messageSchemas = mapValues(asyncApi.components.schemas, stripAnnotations)
  return { operations, schemas, errorCodes, corsHeaders: await extractCorsHeaders(broker), messages, messageSchemas }
}

function extractOperation(operation: DocumentedOperation, { components }: OpenApi): Operation {
  const { operationId, parameters = [], requestBody, responses } = operation
  const resolved = parameters.map((one) =>
    one.$ref === undefined ? one : components.parameters![lastSegment(one.$ref)],
  )
  const successes = Object.fromEntries(Object.entries(responses).filter(([status]) => !isError(status)))
  return {
    operationId,
    parameters: Object.fromEntries(resolved.map((one) => [`${one.in} ${one.name}`, extractField(one)])),
    bodyRequired: requestBody?.required === true,
    body: extractContent(requestBody?.content),
    responses: mapValues(successes, ({ headers, content }) => ({
      headers: mapValues(headers, extractField),
      body: extractContent(content),
    })),
    errorStatuses: Object.keys(responses).filter(isError),
  }
}

function extractField({ required = false, schema = {} }: Parameter): Field {
  return { required, schema: stripAnnotations(schema) }
}

function extractContent(content: Content | undefined): Record<string, Schema> {
  return mapValues(content, ({ schema = {} }) => stripAnnotations(schema))
}

async function extractCorsHeaders({ url }: BrokerProcess): Promise<Surface['corsHeaders']> {
  const { headers } = await fetch(`${url}/v1/topics/t/records`, {
    method: 'OPTIONS',
    headers: { origin: url, 'access-control-request-method': 'POST' },
  })
  const list = (name: string): string[] =>
    headers
      .get(name)
      ?.toLowerCase()
      .match(/[\w-]+/g) ?? []
  return { allowed: list('access-control-allow-headers'), exposed: list('access-control-expose-headers') }
}

function stripAnnotations(schema: Schema): Schema {
  const stripped: Record<string, unknown> = {}
  for (const [keyword, value] of Object.entries(schema) as [string, unknown][]) {
    if (PLAIN_KEYWORDS.has(keyword)) stripped[keyword] = value
    else if (keyword === '$ref') stripped['$ref'] = lastSegment(value as string)
    else if (keyword === 'const') stripped['enum'] = [value]
    else if (keyword === 'properties') stripped[keyword] = mapValues(value as Record<string, Schema>, stripAnnotations)
    else if (keyword === 'allOf') stripped[keyword] = (value as Schema[]).map(stripAnnotations)
    else if (keyword === 'anyOf' || keyword === 'oneOf') stripped['anyOf'] = (value as Schema[]).map(stripAnnotations)
    else if (keyword === 'items' || keyword === 'not' || keyword === 'additionalProperties') {
      stripped[keyword] = typeof value === 'boolean' ? value : stripAnnotations(value as Schema)
    }
  }
  return stripped
}

function isError(status: string): boolean {
  return Number(status) >= 400
}

function lastSegment(reference: string): string {
  return reference.slice(reference.lastIndexOf('/') + 1)
}
