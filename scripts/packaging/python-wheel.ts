// Builds the wheel of the Python client.

import { $ } from 'bun'
import { join } from 'node:path'
import { version } from '../../package.json'
import { ROOT } from './release-layout.ts'

/** Returns the path of the wheel. */
export async function buildWheel(folder: string): Promise<string> {
  await $`${ROOT}/scripts/python -m flit_core.wheel --outdir ${folder}`.cwd(join(ROOT, 'src/client-python')).quiet()
  return join(folder, `naru_client-${version}-py3-none-any.whl`)
}
