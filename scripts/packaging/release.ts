// Builds the release files into dist/release, for the platforms named on the command line or else for all of them.
// docs/deployment/releases.md lists the files. `scripts/release` installs the programs that this script runs.

import { $ } from 'bun'
import { cpSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { version } from '../../package.json'
import { buildExecutable, type Platform, PLATFORMS } from '../build.ts'
import { buildClient } from '../compile/client-package.ts'
import { buildArchive } from './archive.ts'
import { buildDebianPackage } from './debian-package.ts'
import { buildImage } from './image.ts'
import { buildWheel } from './python-wheel.ts'
import { COMPLETION_FILES, LINUX_ARCHITECTURES, RELEASE_DIR, ROOT } from './release-layout.ts'

function fail(message: string, exitCode: number): never {
  console.error(`release: ${message}`)
  process.exit(exitCode)
}

function parsePlatforms(names: readonly string[]): readonly Platform[] {
  const unknown = names.find((name) => !PLATFORMS.some((platform) => platform === name))
  if (unknown !== undefined) fail(`unknown platform "${unknown}". Choose from: ${PLATFORMS.join(', ')}`, 2)
  return PLATFORMS.filter((platform) => names.length === 0 || names.includes(platform))
}

function checkPrograms(platforms: readonly Platform[]): void {
  const programs = [
    'helm',
    'npm',
    'python3',
    ...(platforms.some((platform) => platform in LINUX_ARCHITECTURES) ? ['dpkg-deb'] : []),
    ...(platforms.includes('darwin-x64') ? ['sigtool'] : []),
    ...(platforms.includes('windows-x64') ? ['zip'] : []),
  ]
  const missing = programs.filter((program) => Bun.which(program) === null)
  if (missing.length > 0) fail(`install these programs first: ${missing.join(', ')}`, 1)
}

async function buildPlatformFiles(platforms: readonly Platform[], staging: string): Promise<void> {
  const completions = join(staging, 'completions')
  for (const [shell, file] of Object.entries(COMPLETION_FILES))
    await Bun.write(
      join(completions, file),
      await $`bun ${join(ROOT, 'src/main.ts')} completion ${shell}`.cwd(ROOT).text(),
    )
  for (const platform of platforms) {
    const inputs = {
      platform,
      executable: await buildExecutable(platform),
      completions,
      staging: join(staging, platform),
    }
    const architecture = LINUX_ARCHITECTURES[platform]
    await buildArchive(inputs)
    if (architecture !== undefined)
      await Promise.all([buildDebianPackage(inputs, architecture), buildImage(inputs, architecture)])
    rmSync(inputs.staging, { recursive: true })
  }
}

async function buildCommonFiles(): Promise<void> {
  await buildWheel(RELEASE_DIR)
  await buildClient()
  for (const folder of [ROOT, join(ROOT, 'dist/client')])
    await $`npm pack --silent --pack-destination ${RELEASE_DIR}`.cwd(folder).quiet()
  // Helm and npm give their archives the same name, so the chart is packaged elsewhere and renamed.
  await $`helm package scripts/deploy/helm/naru --version ${version} --app-version ${version} --destination dist`
    .cwd(ROOT)
    .quiet()
  await $`mv dist/naru-${version}.tgz ${RELEASE_DIR}/naru-chart-${version}.tgz`.cwd(ROOT)
  await $`bun ${join(ROOT, 'scripts/packaging/sbom.ts')}`
  cpSync(join(ROOT, 'dist/naru.cdx.json'), join(RELEASE_DIR, `naru-${version}.cdx.json`))
}

const platforms = parsePlatforms(process.argv.slice(2))
checkPrograms(platforms)
process.umask(0o022)
rmSync(RELEASE_DIR, { recursive: true, force: true })
mkdirSync(RELEASE_DIR, { recursive: true })
const staging = mkdtempSync(join(tmpdir(), 'naru-release-'))
try {
  await buildPlatformFiles(platforms, staging)
} finally {
  rmSync(staging, { recursive: true, force: true })
}
await buildCommonFiles()
// The checksums are written last, so an interrupted release has none.
const files = readdirSync(RELEASE_DIR).toSorted()
await Bun.write(join(RELEASE_DIR, 'SHA256SUMS'), await $`sha256sum ${files}`.cwd(RELEASE_DIR).text())
for (const file of files)
  console.log(`dist/release/${file}  ${(Bun.file(join(RELEASE_DIR, file)).size / 1e6).toFixed(1)} MB`)
