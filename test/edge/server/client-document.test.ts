// The document for generators has no union, no stream and one shape for what is refused, and loses no member on the way.

import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { clientDocumentText } from '../../../src/edge/server/document/client-document.ts'

type Json = Record<string, unknown>

const text = clientDocumentText(await Bun.file(join(import.meta.dir, '../../../openapi/openapi.json')).text())
const document = JSON.parse(text) as {
  paths: Record<string, Json>
  security: Json[]
  components: Record<'schemas' | 'securitySchemes', Record<string, Json>>
}

test('what generators stumble over is not in it', () => {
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

test('every number has 64 bits: without a word generators take 32, which hold no time and few offsets', () => {
  const formats = new Set<string>()
  JSON.parse(text, (_, value: Json | null) => {
    const type = value?.['type']
    if (type === 'integer' || type === 'number') formats.add(`${type} ${String(value!['format'])}`)
    return value
  })
  expect([...formats].sort()).toEqual(['integer int64', 'number double'])
})

test('a setting that is a whole number or -1 is a whole number', () => {
  expect(document.components.schemas['TopicConfigChange']['properties']).toMatchObject({
    retentionMs: { type: 'integer', nullable: true },
  })
})

test('no shape is called as Go calls what makes another one', () => {
  const shapes = Object.keys(document.components.schemas)
  expect(shapes.filter((name) => shapes.includes(`New${name}`))).toEqual([])
})

test('the way to show a key is not called as a shape is, since both become types', () => {
  const { schemas, securitySchemes } = document.components
  const shapes = Object.keys(schemas).map((name) => name.toLowerCase())
  expect(Object.keys(securitySchemes).filter((name) => shapes.includes(name))).toEqual([])
  expect(document.security.flatMap((one) => Object.keys(one))).toEqual(Object.keys(securitySchemes))
})
