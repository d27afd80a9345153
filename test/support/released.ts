// Builds executables of other versions for upgrade and rollback tests. Earlier releases are built from this
// repository's history.

import { $ } from 'bun'
import { existsSync, mkdirSync, renameSync, rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import manifest from '../../package.json'

const REPOSITORY = join(import.meta.dir, '../..')

/**
 * Returns the path of the executable for `commit`, which is built once and cached under `.tools`. Fails if the git
 * history does not include the commit.
 */
export async function releasedBinary(commit: string): Promise<string> {
  const folder = join(REPOSITORY, '.tools/released', commit)
  const binary = join(folder, 'naru')
  if (existsSync(binary)) return binary
  const sources = join(folder, `sources-${process.pid}`)
  mkdirSync(sources, { recursive: true })
  try {
    await $`git -C ${REPOSITORY} archive ${commit} | tar -x -C ${sources}`.quiet()
    // The release's own script builds it with the version of Bun that it pins. All releases share that installation.
    symlinkSync(join(REPOSITORY, '.tools'), join(sources, '.tools'))
    await $`${join(sources, 'scripts/build')}`.cwd(sources).quiet()
    renameSync(join(sources, 'dist/naru'), binary)
  } finally {
    rmSync(sources, { recursive: true, force: true })
  }
  return binary
}

/** Builds the current sources in `folder` with a different version number and returns the path of the executable. */
export async function buildBinaryWithVersion(version: string, folder: string): Promise<string> {
  await Bun.write(join(folder, 'package.json'), JSON.stringify({ ...manifest, version }))
  await $`cp -R docs src scripts openapi tsconfig.json ${folder}`.cwd(REPOSITORY)
  await $`ln -s ${join(REPOSITORY, 'node_modules')} ${folder}`
  await $`bun ${join(folder, 'scripts/build.ts')}`.cwd(folder).quiet()
  return join(folder, 'dist/naru')
}
