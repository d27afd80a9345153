// Tests the simplified OpenAPI document for client generators. It has no unions or streams and a single error schema,
// and it loses no fields.

import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { generateClientOpenApiDocument } from '../../../src/edge/documents/client-document.ts'

type Json = Record<string, unknown>

const text = generateClientOpenApiDocument(
  await Bun.file(join(import.meta.dir, '../../../openapi/openapi.json')).text(),
)
const document = JSON.parse(text) as {
  paths: Record<string, Json>
  security: Json[]
  components: Record<'schemas' | 'securitySchemes', Record<string, Json>>
}

test('the client OpenAPI document omits unions and streams, which code generators cannot handle', () => {
  const stumbles = /"(?:anyOf|oneOf|not|const)":|"type":\[|"enum":\[(?:true|null)|event-stream|"application\/x-ndjson"/
  expect(stumbles.exec(text)?.[0]).toBeUndefined()
  const { schemas } = document.components
  for (const [, name] of text.matchAll(/"#\/components\/schemas\/(\w+)"/g)) expect(Object.keys(schemas)).toContain(name)
  const members = Object.keys(schemas['RecordIn']['properties'] as Json)
  expect(members).toEqual(expect.arrayContaining(['value', 'valueBase64', 'tombstone', 'key', 'headers', 'tags']))
  expect(schemas['RecordIn']['required']).toBeUndefined()
  const ids = Object.values(document.paths).flatMap((operations) =>
    Object.values(operations).map((operation) => (operation as { operationId: string }).operationId),
  )
  expect(ids).toEqual(expect.arrayContaining(['produce', 'fetch', 'joinGroup', 'poll', 'receive', 'getHealthReport']))
  expect(ids).not.toContain('stream')
})

test('the client OpenAPI document declares all numbers as 64-bit, so that timestamps and offsets fit', () => {
  const formats = new Set<string>()
  JSON.parse(text, (_, value: Json | null) => {
    const type = value?.['type']
    if (type === 'integer' || type === 'number') formats.add(`${type} ${String(value!['format'])}`)
    return value
  })
  expect([...formats].sort()).toEqual(['integer int64', 'number double'])
})

test('the client OpenAPI document types a setting that accepts an integer or -1 as a plain integer', () => {
  expect(document.components.schemas['TopicConfigChange']['properties']).toMatchObject({
    retentionMs: { type: 'integer', nullable: true },
  })
})

test('no schema name collides with the Go constructor name of another schema', () => {
  const shapes = Object.keys(document.components.schemas)
  expect(shapes.filter((name) => shapes.includes(`New${name}`))).toEqual([])
})

test('no security scheme has the same name as a schema, since generators turn both into types', () => {
  const { schemas, securitySchemes } = document.components
  const shapes = Object.keys(schemas).map((name) => name.toLowerCase())
  expect(Object.keys(securitySchemes).filter((name) => shapes.includes(name))).toEqual([])
  expect(document.security.flatMap((one) => Object.keys(one))).toEqual(Object.keys(securitySchemes))
})
