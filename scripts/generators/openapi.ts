// Generates the API documents and the manifest schema from the schemas and route tables of the HTTP API. With
// `--check`, it writes nothing and fails if a committed file is out of date. With `--record [OPERATION_ID...]`, it first
// records the examples from running brokers.

import { join } from 'node:path'
import { routes } from '../../src/edge/server/index.ts'
import { generateAsyncApiDocument } from './openapi/asyncapi-document.ts'
import { generateManifestSchema } from './openapi/manifest-schema.ts'
import { generateOpenApiDocument } from './openapi/openapi-document.ts'

if (process.argv[2] === '--record') {
  const { recordExamples } = await import('./openapi/examples/record-examples.ts')
  const { paths } = JSON.parse(generateOpenApiDocument(routes)) as { paths: Parameters<typeof recordExamples>[0] }
  await recordExamples(paths, process.argv.slice(3))
}

const EMITTED: Readonly<Record<string, string>> = {
  'openapi.json': generateOpenApiDocument(routes),
  'asyncapi.json': generateAsyncApiDocument(),
  'manifest.schema.json': generateManifestSchema(),
}

for (const [name, emitted] of Object.entries(EMITTED)) {
  const path = join(import.meta.dir, '../../openapi', name)
  if (!process.argv.includes('--check')) {
    await Bun.write(path, emitted)
    continue
  }
  const committed = await Bun.file(path)
    .text()
    .catch(() => '')
  if (committed === emitted) continue
  console.error(`openapi/${name} is out of date: run \`bun scripts/generators/openapi.ts\` and review the difference`)
  process.exitCode = 1
}
