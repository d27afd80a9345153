// Generates the JSON Schema with which editors check the files of `naru apply`.

import { z } from 'zod'
import { ManifestSchema } from '../../src/edge/cli/apply/schema.ts'
import { CreateTopicOpenApiSchema } from '../../src/edge/wire/index.ts'

export function generateManifestSchema(): string {
  const topicSettings = z.toJSONSchema(CreateTopicOpenApiSchema.shape.config).properties!
  const schema = z.toJSONSchema(ManifestSchema, {
    io: 'input',
    target: 'draft-7',
    override({ path, jsonSchema }) {
      if (path.includes('config')) Object.assign(jsonSchema, topicSettings[path.at(-1)!])
    },
  })
  return `${JSON.stringify({ title: 'Naru manifest', ...schema }, null, '\t')}\n`
}
