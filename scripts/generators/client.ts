// Generates openapi/client, the HTTP calls used by src/client, from openapi/openapi.json. With `--check`, it writes
// nothing and fails if the committed code is out of date.

import { createClient } from '@hey-api/openapi-ts'
import { Glob } from 'bun'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const ROOT = join(import.meta.dir, '../..')
const COMMITTED_CLIENT_DIR = join(ROOT, 'openapi/client')

async function generate(into: string): Promise<void> {
  await createClient({
    input: join(ROOT, 'openapi/openapi.json'),
    // The generated code does not compile with `exactOptionalPropertyTypes`, so it is not type-checked. Its exported
    // types still apply.
    output: {
      path: into,
      module: { extension: '.ts' },
      header: (context) => ['// @ts-nocheck', ...context.defaultValue],
    },
    // naru-client sends its API key with every request, so the generated calls need no authentication code.
    plugins: ['@hey-api/client-fetch', '@hey-api/typescript', { name: '@hey-api/sdk', auth: false }],
    logs: { level: 'silent' },
  })
}

async function concatenateFiles(folder: string): Promise<string> {
  const paths = [...new Glob('**/*').scanSync(folder)].sort()
  const texts = paths.map(async (path) => `=== ${path}\n${await Bun.file(join(folder, path)).text()}`)
  return (await Promise.all(texts)).join('')
}

if (process.argv.includes('--check')) {
  const folder = await mkdtemp(join(tmpdir(), 'naru-client-'))
  await generate(folder)
  const isSame = (await concatenateFiles(folder)) === (await concatenateFiles(COMMITTED_CLIENT_DIR).catch(() => ''))
  await rm(folder, { recursive: true })
  if (!isSame) {
    console.error('openapi/client is not what openapi.json generates: run `bun scripts/generators/client.ts`')
    process.exit(1)
  }
} else {
  await generate(COMMITTED_CLIENT_DIR)
}
