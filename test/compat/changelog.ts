// Reads the part of the changelog that must give the upgrade step of each deliberate break.

import { join } from 'node:path'
import { LATEST_RELEASE } from '../support/releases.ts'

/** Returns the changelog down to the heading of the latest release. */
export async function readUnreleasedChanges(): Promise<string> {
  const changelog = await Bun.file(join(import.meta.dir, '../../.github/CHANGELOG.md')).text()
  const end = changelog.indexOf(`\n## ${LATEST_RELEASE.version}\n`)
  if (end < 0) throw new Error(`the changelog has no heading for version ${LATEST_RELEASE.version}`)
  return changelog.slice(0, end)
}
