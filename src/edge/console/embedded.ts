// Macros of Bun: they run while the executable is built, or while the sources are loaded, and what they return stands in the code as a
// literal. So a broker neither reads nor bundles anything of its pages. The bundler cannot be called from within itself, so it runs as a
// process of its own.

import { readFileSync } from 'node:fs'
import { join } from 'node:path'

const FOLDER = join(import.meta.dir, 'page')

/** A script or a style sheet with all it imports, in one file. */
export function bundled(name: string): string {
  const command = [process.execPath, 'build', join(FOLDER, name), '--target=browser', '--minify']
  const built = Bun.spawnSync(command)
  if (!built.success) throw new Error(`${name} cannot be bundled: ${built.stderr.toString()}`)
  return built.stdout.toString()
}

/** A file of the pages as it is. */
export function text(name: string): string {
  return readFileSync(join(FOLDER, name), 'utf8')
}
