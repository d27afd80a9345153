// Loading zod makes a short command about a quarter slower, so only the commands that validate with it may load it.

import { basename, join } from 'node:path'
import { expect, test } from 'bun:test'

test('only the commands that need schemas load zod', async () => {
  const { metafile } = await Bun.build({
    entrypoints: [join(import.meta.dir, '../../../src/main.ts')],
    target: 'bun',
    splitting: true,
    metafile: true,
  })
  const { outputs } = metafile!
  const loadsZod = (entry: string): boolean => {
    const chunks = new Set([entry])
    for (const chunk of chunks)
      for (const { kind, path } of outputs[chunk].imports)
        if (kind === 'import-statement' && path in outputs) chunks.add(path)
    const inputs = [...chunks].flatMap((chunk) => Object.entries(outputs[chunk].inputs))
    return inputs.some(([path, { bytesInOutput }]) => bytesInOutput > 0 && path.includes('node_modules/zod/'))
  }
  const loading = Object.entries(outputs).flatMap(([chunk, { entryPoint = '' }]) =>
    /src\/(edge\/cli\/|main)/.test(entryPoint) && loadsZod(chunk) ? basename(entryPoint, '.ts') : [],
  )
  expect(new Set(loading)).toEqual(new Set(['actions', 'bundle', 'doctor', 'queue', 'serve', 'work']))
})
