// Bun macros that embed the web pages. They run at build time, or when the sources are loaded, and their results are
// inlined as literals, so a broker never reads or bundles page files at run time. The bundler runs as a child process
// because it cannot be called from a macro.

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { packText } from './packed-text.ts'

const PAGE_DIRECTORY = join(import.meta.dir, 'page')

/** Bundles a script or style sheet and all its imports into one minified string, and packs it with `packText`. */
export function bundlePageAsset(name: string): string {
  const command = [process.execPath, 'build', join(PAGE_DIRECTORY, name), '--target=browser', '--minify']
  const built = Bun.spawnSync(command)
  if (!built.success) throw new Error(`${name} cannot be bundled: ${built.stderr.toString()}`)
  return packText(built.stdout.toString())
}

/** Returns the unmodified contents of a file in the `page` directory. */
export function readPageAsset(name: string): string {
  return readFileSync(join(PAGE_DIRECTORY, name), 'utf8')
}
