// Generates the JSON Schema with which editors check the files of `naru apply`.

import { z } from 'zod'
import { ManifestSchema } from '../../../src/edge/cli/apply/schema.ts'
import { CreateTopicOpenApiSchema, AMOUNTS } from '../../../src/edge/wire/index.ts'

export function generateManifestSchema(): string {
  const topicSettings = z.toJSONSchema(CreateTopicOpenApiSchema.shape.config).properties!
  const schema = z.toJSONSchema(ManifestSchema, {
    io: 'input',
    target: 'draft-7',
    override({ path, jsonSchema }) {
      if (path.includes('config')) Object.assign(jsonSchema, topicSettings[path.at(-1)!])
    },
  })
  return `${JSON.stringify({ title: 'Naru manifest', ...schema, patternProperties: { '^x-': {} } }, allowUnits, '\t')}\n`
}

/** Lets the integers in the schema of a duration or a size also be strings with a unit. */
function allowUnits(name: string, field: unknown): unknown {
  const amount = AMOUNTS.find(({ names }) => names.test(name))
  if (amount === undefined) return field
  return JSON.parse(JSON.stringify(field), (_, part: { type?: unknown } | null) =>
    part?.type === 'integer' ? { ...part, type: ['integer', 'string'], pattern: amount.pattern } : part,
  )
}
