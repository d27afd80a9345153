// Builds the executable `dist/naru` for the current platform. `--all` builds one executable per platform, and
// `--client` builds the client package instead.
//
// The executable embeds the runtime, the code and the OpenAPI document, and does not load .env, bunfig or tsconfig
// files. The code is stored as bytecode, which cuts the startup time to a third. Bun downloads the runtimes for other
// platforms from npm.

import { $ } from 'bun'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { buildClient } from './client-package.ts'

const ROOT = join(import.meta.dir, '..')

const PLATFORMS: readonly Bun.Build.CompileTarget[] = [
  'bun-linux-x64',
  'bun-linux-arm64',
  'bun-linux-x64-musl',
  'bun-linux-arm64-musl',
  'bun-darwin-x64',
  'bun-darwin-arm64',
  'bun-windows-x64',
]

/**
 * Returns the commit that the executable reports in its version, or an empty string if `folder` is not a Git
 * repository.
 */
async function describeCommit(folder: string): Promise<string> {
  const described = await $`git describe --always --dirty --abbrev=10`.cwd(folder).quiet().nothrow()
  return described.exitCode === 0 ? described.text().trim() : ''
}

async function build(outfile: string, commit: string, target?: Bun.Build.CompileTarget): Promise<void> {
  const started = performance.now()
  await Bun.build({
    entrypoints: [join(ROOT, 'src/main.ts')],
    target: 'bun',
    format: 'esm',
    bytecode: true,
    sourcemap: 'inline',
    // `NARU_INJECT_BUGS: 'false'` turns the injected bugs into dead code, which the bundler removes.
    define: { 'process.env.NARU_COMMIT': JSON.stringify(commit), NARU_INJECT_BUGS: 'false' },
    compile: {
      outfile: join(ROOT, outfile),
      autoloadDotenv: false,
      autoloadBunfig: false,
      ...(target === undefined ? {} : { target }),
    },
  })
  // The source map is embedded in the executable, so the separate file is not needed.
  await rm(join(ROOT, `${outfile.replace(/\.exe$/, '')}.map`), { force: true })
  const bytes = Bun.file(join(ROOT, outfile)).size
  console.error(`${outfile}  ${(bytes / 1e6).toFixed(0)} MB  ${((performance.now() - started) / 1000).toFixed(1)} s`)
}

const commit = await describeCommit(ROOT)
if (process.argv.includes('--client')) await buildClient()
else if (process.argv.includes('--all'))
  for (const platform of PLATFORMS) {
    const extension = platform.includes('windows') ? '.exe' : ''
    await build(`dist/${platform.replace('bun-', 'naru-')}${extension}`, commit, platform)
  }
else await build('dist/naru', commit)
