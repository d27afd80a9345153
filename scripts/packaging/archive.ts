// Builds the archive for one platform: the executable, the licence, shell completions and, for Linux, the systemd units.

import { $ } from 'bun'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { version } from '../../package.json'
import {
  installFile,
  type PackageInputs,
  RELEASE_DIR,
  REPRODUCIBLE_TAR_FLAGS,
  ROOT,
  SOURCE_DATE_EPOCH,
} from './release-layout.ts'

export async function buildArchive({ platform, executable, completions, staging }: PackageInputs): Promise<void> {
  const name = `naru-${version}-${platform}`
  const folder = join(staging, name)
  const installFolder = (from: string, to: string): void => {
    for (const file of readdirSync(from)) installFile(join(from, file), join(folder, to, file))
  }
  const isWindows = platform === 'windows-x64'
  installFile(executable, join(folder, isWindows ? 'naru.exe' : 'naru'), 0o755)
  installFile(join(ROOT, 'LICENSE'), join(folder, 'LICENSE'))
  installFolder(completions, 'completions')
  if (platform.startsWith('linux')) installFolder(join(ROOT, 'scripts/deploy/systemd'), 'systemd')
  if (isWindows) {
    await $`find ${name} -exec touch -d @${SOURCE_DATE_EPOCH} '{}' +`.cwd(staging)
    await $`find ${name} | sort | TZ=UTC zip -q -X -@ ${RELEASE_DIR}/${name}.zip`.cwd(staging)
  } else {
    await $`tar ${REPRODUCIBLE_TAR_FLAGS} --owner=0 --group=0 -czf ${RELEASE_DIR}/${name}.tar.gz ${name}`.cwd(staging)
  }
}
