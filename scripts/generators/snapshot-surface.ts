// Builds a release from the repository's history and writes its public surface to test/compat/snapshots.
//
//   bun scripts/generators/snapshot-surface.ts VERSION
//
// Run it once for each release and commit the result. From then on, test/compat fails if any of that surface disappears.

import { $ } from 'bun'
import { join } from 'node:path'
import { extractSurface } from '../../test/compat/surface/extract.ts'
import { writeSnapshot } from '../../test/compat/surface/surface.ts'
import { createScratchFolder } from '../../test/support/broker-process.ts'
import { releasedBinary } from '../../test/support/released.ts'
import { RELEASES } from '../../test/support/releases.ts'

const ROOT = join(import.meta.dir, '../..')

const commit = RELEASES.find(({ version }) => version === process.argv.at(2))?.commit
if (commit === undefined) throw new Error('pass a version that is listed in test/support/releases.ts')
const { folder: root, remove } = createScratchFolder('release')
try {
  await $`git -C ${ROOT} archive ${commit} | tar -x -C ${root}`
  await $`bun install --frozen-lockfile --silent`.cwd(root)
  await $`bun ${join(root, 'scripts/build.ts')} --client`.cwd(root)
  const surface = await extractSurface({
    binary: await releasedBinary(commit),
    client: join(root, 'dist/client'),
    root,
  })
  await writeSnapshot(commit, surface)
  for (const [section, entries] of Object.entries(surface)) console.log(section, Object.keys(entries as object).length)
} finally {
  remove()
}
