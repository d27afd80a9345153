// Builds the installable client package in dist/client: one module for browsers, Bun and Node, with type declarations
// and no dependencies.

import { $, Glob } from 'bun'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { engines, license, version } from '../../package.json'
import { limits } from '../../src/core/foundation/base/index.ts'

const ROOT = join(import.meta.dir, '../..')
const OUTPUT_DIR = join(ROOT, 'dist/client')

/**
 * Lets an application's bundler drop the parts of the client that it does not import. A bundler would keep the whole
 * table of limits, and the default instance of the generated client.
 */
const TREE_SHAKING_PLUGIN: Bun.BunPlugin = {
  name: 'tree-shaking',
  setup(build) {
    build.onLoad({ filter: /\.ts$/ }, async ({ path }) => ({
      loader: 'ts',
      contents: (await Bun.file(path).text())
        .replaceAll(/(?<![.\w])limits\.([A-Z_]+)\b/g, (_, name: string) => `(${Reflect.get(limits, name)})`)
        .replace(/= createClient\(\s*createConfig/, '= /* @__PURE__ */ createClient(/* @__PURE__ */ createConfig')
        .replace('defaultQuerySerializer = create', 'defaultQuerySerializer = /* @__PURE__ */ create'),
    }))
  },
}

export async function buildClient(): Promise<void> {
  await rm(OUTPUT_DIR, { recursive: true, force: true })
  await Bun.build({
    entrypoints: [join(ROOT, 'src/client/index.ts')],
    outdir: OUTPUT_DIR,
    target: 'browser',
    format: 'esm',
    plugins: [TREE_SHAKING_PLUGIN],
    sourcemap: 'linked',
  })
  await Bun.build({
    entrypoints: [join(ROOT, 'src/client/index.ts')],
    outdir: OUTPUT_DIR,
    target: 'browser',
    format: 'cjs',
    naming: 'index.cjs',
  })
  await buildTypes()
  const manifest = {
    name: 'naru-client',
    version,
    description: 'Producer and consumer for Naru, for browsers, Bun and Node',
    license,
    type: 'module',
    sideEffects: false,
    engines,
    // For TypeScript's `moduleResolution: node10` and bundlers that do not read `exports`.
    main: './index.js',
    types: './types/src/client/index.d.ts',
    // Runtimes and bundlers that can require an ES module get that one, so that each class exists once.
    exports: {
      '.': {
        types: { require: './types/src/client/index.d.cts', default: './types/src/client/index.d.ts' },
        bun: './index.js',
        module: './index.js',
        'module-sync': './index.js',
        require: './index.cjs',
        default: './index.js',
      },
    },
  }
  await Bun.write(join(OUTPUT_DIR, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`)
  for (const [from, to] of [['src/client/README.md', 'README.md'] as const, ['LICENSE', 'LICENSE'] as const])
    await Bun.write(join(OUTPUT_DIR, to), Bun.file(join(ROOT, from)))
  console.error(`dist/client  ${(Bun.file(join(OUTPUT_DIR, 'index.js')).size / 1e3).toFixed(0)} KB`)
}

/**
 * Emits declarations for every module reachable from the client's entry point, and rewrites their relative imports from
 * `.ts` to `.js`. Each has a copy for CommonJS, which TypeScript does not let import an ES module.
 */
async function buildTypes(): Promise<void> {
  const types = join(OUTPUT_DIR, 'types')
  const emit = ['--noEmit', 'false', '--declaration', '--emitDeclarationOnly', '--rootDir', ROOT, '--outDir', types]
  await $`${join(ROOT, 'node_modules/.bin/tsc6')} -p ${join(ROOT, 'src/client')} ${emit}`
  for (const path of new Glob('**/*.d.ts').scanSync(types)) {
    const file = Bun.file(join(types, path))
    const text = await file.text()
    const withImportsOf = (extension: string): string =>
      text.replaceAll(/((?:from |import\()['"]\.[^'"]*)\.ts(?=['"])/g, `$1.${extension}`)
    await Bun.write(file, withImportsOf('js'))
    await Bun.write(join(types, path.replace(/ts$/, 'cts')), withImportsOf('cjs'))
  }
}
