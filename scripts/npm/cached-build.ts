// Prints the path of the executable for an installed npm package, and builds it first if it is not cached.
//
// The cache is in the package folder, so that uninstalling removes it. If that folder is read-only, as after a global
// installation by root, the cache is in the user's cache folder. The cache key is a hash of the sources.

import { Glob } from 'bun'
import * as fs from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { dependencies, files } from '../../package.json'

const ROOT = join(import.meta.dir, '../..')
const PACKAGE_CACHE = join(ROOT, '.tools/npm')
const USER_CACHE = join(process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'), 'naru')

function listSources(): string[] {
  const list = (entry: string): string[] =>
    fs.statSync(join(ROOT, entry)).isDirectory() ? [...new Glob(`${entry}/**`).scanSync(ROOT)] : [entry]
  return ['package.json', ...files].flatMap(list).toSorted()
}

function hashSources(sources: readonly string[]): string {
  const hash = new Bun.CryptoHasher('sha256').update(`${process.platform}-${process.arch}`)
  for (const path of sources) hash.update(path).update(fs.readFileSync(join(ROOT, path)))
  return hash.digest('hex').slice(0, 16)
}

function isWritable(folder: string): boolean {
  try {
    fs.mkdirSync(folder, { recursive: true })
    fs.accessSync(folder, fs.constants.W_OK)
    return true
  } catch {
    return false
  }
}

/** Returns the folder of a dependency, which the package manager may have placed in any enclosing `node_modules`. */
function findDependency(name: string): string {
  for (let folder = ROOT; ; folder = dirname(folder)) {
    const path = join(folder, 'node_modules', name)
    if (fs.existsSync(path)) return path
    if (folder === dirname(folder)) throw new Error(`the dependency ${name} is not installed`)
  }
}

/** Builds from a temporary copy of the sources, because Bun does not run macros that are inside `node_modules`. */
function build(sources: readonly string[], executable: string): void {
  const copy = fs.mkdtempSync(join(tmpdir(), 'naru-build-'))
  const partial = `${executable}.${process.pid}`
  try {
    for (const path of sources) fs.cpSync(join(ROOT, path), join(copy, path))
    for (const name of Object.keys(dependencies)) {
      const link = join(copy, 'node_modules', name)
      fs.mkdirSync(dirname(link), { recursive: true })
      fs.symlinkSync(findDependency(name), link)
    }
    const built = Bun.spawnSync([process.execPath, 'scripts/build.ts'], { cwd: copy })
    if (!built.success) throw new Error(built.stderr.toString().trim())
    fs.mkdirSync(dirname(executable), { recursive: true })
    // The rename is atomic, so a concurrent first run never starts a partial file.
    fs.copyFileSync(join(copy, 'dist/naru'), partial)
    fs.renameSync(partial, executable)
  } finally {
    for (const path of [copy, partial]) fs.rmSync(path, { recursive: true, force: true })
  }
}

function findOrBuildExecutable(): string {
  const sources = listSources()
  const name = join(hashSources(sources), 'naru')
  const caches = [PACKAGE_CACHE, USER_CACHE]
  const cached = caches.map((cache) => join(cache, name)).find((path) => fs.existsSync(path))
  if (cached !== undefined) return cached
  const cache = caches.find(isWritable)
  if (cache === undefined) throw new Error(`neither ${PACKAGE_CACHE} nor ${USER_CACHE} is writable`)
  console.error('naru: building the executable for the first run')
  build(sources, join(cache, name))
  return join(cache, name)
}

try {
  console.log(findOrBuildExecutable())
} catch (error) {
  console.error(`naru: cannot build the executable: ${error instanceof Error ? error.message : String(error)}`)
  process.exit(1)
}
