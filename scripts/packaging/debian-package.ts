// Builds the Debian package: the executable, the systemd units, a default configuration and the `naru` system user.

import { $ } from 'bun'
import { join } from 'node:path'
import { version } from '../../package.json'
import {
  installFile,
  type LinuxArchitecture,
  type PackageInputs,
  RELEASE_DIR,
  ROOT,
  SOURCE_DATE_EPOCH,
} from './release-layout.ts'

export async function buildDebianPackage(
  { executable, completions, staging }: PackageInputs,
  architecture: LinuxArchitecture,
): Promise<void> {
  const folder = join(staging, 'debian')
  const [units, debian] = [join(ROOT, 'scripts/deploy/systemd'), join(import.meta.dir, 'debian')]
  installFile(executable, join(folder, 'usr/bin/naru'), 0o755)
  for (const [from, to] of [
    [join(units, 'naru.service'), 'lib/systemd/system/naru.service'],
    [join(units, 'naru@.service'), 'lib/systemd/system/naru@.service'],
    [join(units, 'naru.json'), 'etc/naru/naru.json'],
    [join(completions, 'naru'), 'usr/share/bash-completion/completions/naru'],
    [join(completions, '_naru'), 'usr/share/zsh/vendor-completions/_naru'],
    [join(completions, 'naru.fish'), 'usr/share/fish/vendor_completions.d/naru.fish'],
    [join(debian, 'copyright'), 'usr/share/doc/naru/copyright'],
    [join(debian, 'lintian-overrides'), 'usr/share/lintian/overrides/naru'],
  ])
    installFile(from, join(folder, to))
  const changelog = await $`gzip -9nc .github/CHANGELOG.md`.cwd(ROOT).arrayBuffer()
  await Bun.write(join(folder, 'usr/share/doc/naru/changelog.gz'), changelog)
  const kibibytes = Number.parseInt(await $`du -sk --apparent-size ${folder}`.text())
  for (const script of ['postinst', 'prerm', 'postrm'])
    installFile(join(debian, script), join(folder, 'DEBIAN', script), 0o755)
  const maintainer =
    process.env['NARU_MAINTAINER'] ?? (await $`git log -1 --format='%an <%ae>'`.cwd(ROOT).text()).trim()
  await Bun.write(join(folder, 'DEBIAN/conffiles'), '/etc/naru/naru.json\n')
  await Bun.write(
    join(folder, 'DEBIAN/control'),
    `Package: naru
Version: ${version}
Architecture: ${architecture.name}
Maintainer: ${maintainer}
Installed-Size: ${kibibytes}
Depends: adduser, libc6 (>= 2.17), procps
Recommends: ca-certificates
Section: net
Priority: optional
Description: distributed message queue and event log
 Naru stores replicated, partitioned logs and work queues, and serves them over
 HTTP and WebSocket. This package contains the broker, the command-line
 tool and the systemd units.
`,
  )
  const output = join(RELEASE_DIR, `naru_${version}_${architecture.name}.deb`)
  await $`SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH} dpkg-deb --root-owner-group -Zxz -z1 --build ${folder} ${output}`.quiet()
}
