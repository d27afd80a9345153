// The broker must accept every request that the OpenAPI document allows. It rejects integers above 2^53, so each
// integer field must declare a maximum.

import { expect, test } from 'bun:test'
import { join } from 'node:path'

interface Schema {
  readonly $ref?: string
  readonly type?: string
  readonly maximum?: number
}

test('every integer field in an OpenAPI request body declares a maximum', async () => {
  const document = await Bun.file(join(import.meta.dir, '../../../openapi/openapi.json')).json()
  const unbounded = new Set<string>()
  const known = new Set<string>()
  const walk = (schema: unknown, place: string): void => {
    if (schema === null || typeof schema !== 'object') return
    const { $ref, type, maximum } = schema as Schema
    if ($ref !== undefined) {
      const name = $ref.split('/').at(-1)!
      if (known.has(name)) return
      known.add(name)
      walk(document.components.schemas[name], name)
    } else if (type === 'integer' && maximum === undefined && !('const' in schema) && !('enum' in schema)) {
      unbounded.add(place)
    }
    for (const [member, of] of Object.entries(schema)) walk(of, `${place}/${member}`)
  }
  for (const [path, operations] of Object.entries<object>(document.paths)) {
    for (const [method, operation] of Object.entries(operations)) walk(operation.requestBody, `${method} ${path}`)
  }
  expect(known.size).toBeGreaterThan(20)
  expect([...unbounded]).toEqual([])
})
