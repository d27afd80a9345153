// Writes data.json.gz again, by running the recipes in the sources of version 0.11.0.
//
//   bun test/support/old-data/make.ts

import { $ } from 'bun'
import { copyFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { createScratchFolder } from '../broker-process.ts'

const LAST_WRITER_COMMIT = '62ea6ae6'
const REPOSITORY = join(import.meta.dir, '../../..')

const { folder, remove } = createScratchFolder('old-data')
try {
  await $`git -C ${REPOSITORY} archive ${LAST_WRITER_COMMIT} | tar -x -C ${folder}`
  symlinkSync(join(REPOSITORY, 'node_modules'), join(folder, 'node_modules'))
  const recipes = join(folder, 'test/recipes.test.ts')
  copyFileSync(join(import.meta.dir, 'recipes.ts.txt'), recipes)
  const environment = { ...process.env, OLD_DATA_FILE: join(import.meta.dir, 'data.json.gz') }
  await $`bun test --bail --timeout=180000 ${recipes}`.cwd(folder).env(environment)
} finally {
  remove()
}
