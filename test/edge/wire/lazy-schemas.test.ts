// Checks that the schemas of the executable, which are built on first use, equal those of the sources.

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'bun:test'
import { z } from '@hono/zod-openapi'
import { LAZY_ZOD_PLUGIN } from '../../../scripts/build.ts'
import { z as lazy } from '../../../scripts/compile/lazy-zod.ts'
import { SETTINGS } from '../../../src/edge/config.ts'
import { createScratchFolder } from '../../support/broker-process.ts'

const SOURCES = join(import.meta.dir, '../../../src')

/** Returns the rules of a schema as plain data. Functions are reduced to a marker, because their names can differ. */
function describeRules(value: unknown): unknown {
  if (typeof value === 'function') return 'function'
  if (value instanceof RegExp) return String(value)
  if (typeof value !== 'object' || value === null) return value
  if ('_zod' in value) return describeRules((value as z.ZodType)._zod.def)
  return Object.entries(value).map(([name, field]) => [name, describeRules(field)])
}

test('builds every exported schema with the same rules as zod', async () => {
  const files = [...new Bun.Glob('edge/**/*.ts').scanSync({ cwd: SOURCES, absolute: true })].filter((file) =>
    /^import \{ z \} from/m.test(readFileSync(file, 'utf8')),
  )
  const scratch = createScratchFolder('lazy-schemas')
  try {
    const entry = join(scratch.folder, 'entry.ts')
    writeFileSync(entry, files.map((file, i) => `export * as file${i} from ${JSON.stringify(file)}\n`).join(''))
    const { outputs } = await Bun.build({
      entrypoints: [entry],
      outdir: scratch.folder,
      target: 'bun',
      plugins: [LAZY_ZOD_PLUGIN],
      define: { NARU_INJECT_BUGS: 'false' },
    })
    const bundled = await import(outputs[0].path)
    let count = 0
    for (const [i, file] of files.entries()) {
      for (const [name, schema] of Object.entries(await import(file))) {
        if (!(schema instanceof z.ZodType)) continue
        expect(describeRules(bundled[`file${i}`][name]), name).toEqual(describeRules(schema))
        count++
      }
    }
    expect(count).toBeGreaterThan(100)
  } finally {
    scratch.remove()
  }
})

test('builds a schema only when it is used, and only once', () => {
  let builds = 0
  const fields = {
    get count() {
      builds++
      return lazy.int().min(1)
    },
  }
  const schema = lazy.strictObject(fields).describe('A count.').optional()
  expect(builds).toBe(0)
  expect([{ count: 1 }, { count: 0 }].map((value) => schema.safeParse(value).success)).toEqual([true, false])
  expect(schema instanceof z.ZodOptional).toBe(true)
  expect(builds).toBe(1)
})

test('accepts each numeric default of a setting unchanged, so that a start can skip its schema', () => {
  const settings = Object.values(SETTINGS).filter((setting) => 'bounds' in setting)
  expect(settings.length).toBeGreaterThan(10)
  for (const setting of settings) expect(setting.schema.parse(setting.default)).toBe(setting.default)
})
