// Executables of other versions. Those of earlier commits are built from this repository's history: what is upgraded from, and rolled
// back to.

import { $ } from 'bun'
import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import manifest from '../../package.json'
import type { BrokerProcess } from './broker-process.ts'

const REPOSITORY = join(import.meta.dir, '../..')
/** As earlier commits have it too. */
const BUILD = 'scripts/build.ts'

/** The last commit before there were feature levels. */
export const BEFORE_LEVELS = 'fcada91cbcd742bcf370243809ca5d396973cf0e'
/** The last release before feature level 6. */
export const BEFORE_RECOVERY = '0bb7eb0c0b13fb29d619d1b82f53133f51a31ae7'

/** Built once, then kept below .tools. Fails where the history does not reach so far back. */
export async function releasedBinary(commit: string): Promise<string> {
  const folder = join(REPOSITORY, '.tools/released', commit)
  const binary = join(folder, 'naru')
  if (existsSync(binary)) return binary
  const sources = join(folder, `sources-${process.pid}`)
  mkdirSync(sources, { recursive: true })
  try {
    await $`git -C ${REPOSITORY} archive ${commit} | tar -x -C ${sources}`.quiet()
    await $`bun install --frozen-lockfile --silent`.cwd(sources).quiet()
    await $`bun ${BUILD}`.cwd(sources).quiet()
    renameSync(join(sources, 'dist/naru'), binary)
  } finally {
    rmSync(sources, { recursive: true, force: true })
  }
  return binary
}

/** The sources as they are, built in `folder` as a release with another number. */
export async function binaryOfVersion(version: string, folder: string): Promise<string> {
  await Bun.write(join(folder, 'package.json'), JSON.stringify({ ...manifest, version }))
  await $`cp -R docs src scripts openapi tsconfig.json ${folder}`.cwd(REPOSITORY)
  await $`ln -s ${join(REPOSITORY, 'node_modules')} ${folder}`
  await $`bun ${BUILD}`.cwd(folder).quiet()
  return join(folder, 'dist/naru')
}

const HALTED_AS_IT_STOPPED =
  /"event":"stopping"[^]*"why":"the vote could not be saved","error":"Error: the state file is open"\}\s*$/

/**
 * SIGTERM. The executable before feature levels halts when others elect a new controller in the moment in which it stops: it is asked for its
 * vote, and has closed the file for it. All that it acknowledged is synced by then. Nothing else may end it in another way than in order.
 */
export async function stopReleased(broker: BrokerProcess): Promise<void> {
  const code = await broker.stop()
  if (code === 0 || (code === 70 && HALTED_AS_IT_STOPPED.test(broker.output))) return
  throw new Error(`a broker exited with ${code}:\n${broker.output}`)
}
