// Tests the ways to install Naru that scripts/test does not cover. A git URL installs the last commit.

import { $ } from 'bun'
import { expect, test } from 'bun:test'
import { chmodSync, mkdirSync, readdirSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { version } from '../../package.json'
import { NPM_INSTALL, NpmProject } from '../support/npm-project.ts'
import { testRequiring } from '../support/requirements.ts'
import { expectWorkingBroker } from '../support/smoke-test.ts'

const ROOT = join(import.meta.dir, '../..')
const TIMEOUT_MS = 480_000
const GIT_URL = `git+file://${ROOT}#${(await $`git -C ${ROOT} rev-parse HEAD`.text()).trim()}`

async function withProject(programs: string[], use: (project: NpmProject) => Promise<void>): Promise<void> {
  const project = new NpmProject(programs)
  await use(project).finally(project.remove)
}

test(
  'npm installs from a git URL, without the tests',
  () =>
    withProject(['node', 'npm', 'npx'], async (project) => {
      await project.run(...NPM_INSTALL, GIT_URL)
      expect(readdirSync(join(project.folder, 'node_modules/naru'))).not.toContain('test')
      await project.withBroker(['npx', '--no', '--', 'naru'], expectWorkingBroker)
    }),
  TIMEOUT_MS,
)

test.each(['hoisted', 'isolated'])(
  'bun add installs the tarball with the %s linker',
  (linker) =>
    withProject(['node', 'npm', 'bun'], async (project) => {
      await project.run('bun', 'add', '--linker', linker, await project.pack(ROOT))
      await project.withBroker(['bun', 'run', 'naru'], expectWorkingBroker)
    }),
  TIMEOUT_MS,
)

test(
  'bun add installs from a git URL',
  () =>
    withProject(['bun'], async (project) => {
      await project.run('bun', 'add', GIT_URL)
      await project.withBroker(['bun', 'run', 'naru'], expectWorkingBroker)
    }),
  TIMEOUT_MS,
)

testRequiring('root', 'setpriv')(
  'after a global installation by root, another user builds into their own cache',
  () =>
    withProject(['node', 'npm'], async (project) => {
      const [prefix, home] = [join(project.folder, 'global'), join(project.folder, 'home')]
      await project.run(...NPM_INSTALL, '--global', '--prefix', prefix, await project.pack(ROOT))
      mkdirSync(home)
      await $`chown 65534 ${home}`
      chmodSync(dirname(project.folder), 0o755)
      const asUser = ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups', 'env', '-i', `HOME=${home}`]
      const { stdout } = await project.run(...asUser, 'PATH=/usr/bin:/bin', join(prefix, 'bin/naru'), '--version')
      expect(stdout).toBe(`${version}\n`)
      expect(readdirSync(join(home, '.cache/naru'))).toHaveLength(1)
    }),
  TIMEOUT_MS,
)

testRequiring('root')('the Debian package creates its user, serves clients, and keeps the data on purge', () =>
  withProject([], (project) => {
    // The package is installed into overlays in a private mount namespace, so the host is not changed.
    const script = `set -e
      mkdir -p layers && mount -t tmpfs tmpfs layers && mount -t tmpfs tmpfs /run
      for top in etc usr var; do
        mkdir layers/$top layers/$top.work
        mount -t overlay overlay -o "lowerdir=/$top,upperdir=$PWD/layers/$top,workdir=$PWD/layers/$top.work" /$top
      done
      dpkg --install ${ROOT}/dist/release/naru_${version}_$(dpkg --print-architecture).deb >/dev/null
      test "$(id -gn naru)" = naru
      systemd-analyze verify /lib/systemd/system/naru.service
      test "$(/usr/bin/naru --version | cut -d' ' -f1)" = ${version}
      /usr/bin/naru "$@"
      mkdir /var/lib/naru && touch /var/lib/naru/identity
      dpkg --purge naru >/dev/null
      test ! -e /usr/bin/naru && test ! -e /etc/naru && test -e /var/lib/naru/identity`
    return project.withBroker(
      ['unshare', '--mount', '--propagation', 'private', 'sh', '-c', script, 'sh'],
      expectWorkingBroker,
    )
  }),
)
