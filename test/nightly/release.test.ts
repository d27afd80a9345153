// Checks the files that `scripts/release` built for all platforms, and runs the Linux x64 and arm64 builds.

import { $ } from 'bun'
import { afterAll, expect, test } from 'bun:test'
import { chmodSync, mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { version } from '../../package.json'
import { type Platform, PLATFORMS } from '../../scripts/build.ts'
import { createScratchFolder, pollUntilTrue } from '../support/broker-process.ts'
import { Container } from '../support/container.ts'
import { expectWorkingBroker, findListeners } from '../support/smoke-test.ts'

const RELEASE = join(import.meta.dir, '../../dist/release')
const scratch = createScratchFolder('release')
chmodSync(scratch.folder, 0o755)
afterAll(scratch.remove)

/** Text that only an executable for the platform contains in its first 4 KiB: its loader or its file header. */
const HEADER_MARKS: Record<Platform, string> = {
  'linux-x64': '/lib64/ld-linux-x86-64.so.2',
  'linux-arm64': '/lib/ld-linux-aarch64.so.1',
  'linux-x64-musl': '/lib/ld-musl-x86_64.so.1',
  'linux-arm64-musl': '/lib/ld-musl-aarch64.so.1',
  'darwin-x64': '\xcf\xfa\xed\xfe\x07\x00\x00\x01',
  'darwin-arm64': '\xcf\xfa\xed\xfe\x0c\x00\x00\x01',
  'windows-x64': 'PE\0\0\x64\x86',
}
const LC_CODE_SIGNATURE = 0x1d

/** Counts the pages of a Mach-O file whose SHA-256 differs from the hash in the signature's code directory. */
function countStalePages(file: Buffer): number {
  let command = 32
  while (file.readUInt32LE(command) !== LC_CODE_SIGNATURE) command += file.readUInt32LE(command + 4)
  const signature = file.readUInt32LE(command + 8)
  const directory = file.subarray(signature + file.readUInt32BE(signature + 16))
  const [hashes, signedBytes, pageBytes] = [directory.readUInt32BE(16), directory.readUInt32BE(32), 1 << directory[39]]
  expect(signedBytes).toBe(signature)
  let stale = 0
  for (let page = 0; page * pageBytes < signedBytes; page++) {
    const bytes = file.subarray(page * pageBytes, Math.min(signedBytes, (page + 1) * pageBytes))
    const expected = directory.subarray(hashes + 32 * page, hashes + 32 * (page + 1))
    if (!new Bun.CryptoHasher('sha256').update(bytes).digest().equals(expected)) stale++
  }
  return stale
}

test('SHA256SUMS lists every file with its checksum', async () => {
  const checked = await $`sha256sum --check --strict SHA256SUMS`.cwd(RELEASE).text()
  const files = readdirSync(RELEASE).filter((file) => file !== 'SHA256SUMS')
  expect(checked.trimEnd().split('\n')).toEqual(files.toSorted().map((file) => `${file}: OK`))
})

test.each([...PLATFORMS])(
  'the release archive for %s contains the executable for that platform, the licence and shell completions',
  async (platform) => {
    const name = `naru-${version}-${platform}`
    const isWindows = platform === 'windows-x64'
    await (isWindows ? $`unzip -q ${RELEASE}/${name}.zip` : $`tar -xzf ${RELEASE}/${name}.tar.gz`).cwd(scratch.folder)
    const folder = join(scratch.folder, name)
    const path = join(folder, isWindows ? 'naru.exe' : 'naru')
    const executable = readFileSync(path)
    expect(executable.toString('latin1', 0, 4096)).toContain(HEADER_MARKS[platform])
    for (const file of ['LICENSE', 'completions/naru', 'completions/_naru', 'completions/naru.fish'])
      expect(statSync(join(folder, file)).size).toBeGreaterThan(100)
    if (platform.startsWith('darwin')) expect(countStalePages(executable)).toBe(0)
    if (platform === `${process.platform}-${process.arch}`)
      expect(await $`${path} --version`.text()).toStartWith(version)
  },
)

test.each(['x64', 'arm64'])(
  'the %s container image runs as a non-root user on a read-only root file system and stops on SIGTERM',
  async (cpu) => {
    const folder = join(scratch.folder, `image-${cpu}`)
    mkdirSync(join(folder, 'layout'), { recursive: true })
    await $`tar -xf ${RELEASE}/naru-${version}-linux-${cpu}.oci.tar -C layout`.cwd(folder)
    const isRoot = process.getuid?.() === 0
    await $`umoci unpack ${isRoot ? [] : ['--rootless']} --image layout:${version} bundle`.cwd(folder).quiet()
    chmodSync(join(folder, 'bundle'), 0o755)
    const { process: spec } = (await Bun.file(join(folder, 'bundle/config.json')).json()) as {
      process: { args: string[]; env: string[]; user: { uid: number } }
    }
    const root = join(folder, 'bundle/rootfs')
    expect(spec.user.uid).toBe(65532)
    expect(readdirSync(join(root, 'usr/bin'))).toEqual(['naru'])
    const emulator = cpu === process.arch ? [] : ['/qemu']
    if (emulator.length > 0)
      await $`cp -L ${Bun.which(`qemu-${cpu === 'x64' ? 'x86_64' : 'aarch64'}-static`)} ${root}/qemu`
    // A container engine initializes a new volume with the owner and mode of the image's directory.
    const volume = join(folder, 'volume')
    await $`cp -a ${root}/var/lib/naru ${volume}`
    const run = (...flags: string[]): Container =>
      new Container({
        root,
        command: [...emulator, ...spec.args, '--port', '0', ...flags],
        environment: Object.fromEntries(spec.env.map((entry) => entry.split('=', 2))) as Record<string, string>,
        hostname: 'naru',
        uid: spec.user.uid,
        mounts: [{ source: volume, target: '/var/lib/naru', isReadOnly: false }],
      })
    const broker = run('--host', '127.0.0.1', '--kafka-port', '0')
    try {
      await pollUntilTrue(Date.now() + 300_000, async () => !broker.isRunning || findListeners(broker.output) !== null)
      expect(broker.isRunning, broker.output).toBe(true)
      await expectWorkingBroker(...findListeners(broker.output)!)
      expect(await broker.stop(), broker.output).toBe(0)
      expect(broker.output).not.toContain('"level":"error"')
    } finally {
      await broker.kill()
    }
  },
)

test.each(['amd64', 'arm64'])('lintian accepts the %s Debian package', async (architecture) => {
  const { stdout, exitCode } = await $`lintian --fail-on error,warning naru_${version}_${architecture}.deb`
    .cwd(RELEASE)
    .quiet()
    .nothrow()
  expect([stdout.toString(), exitCode]).toEqual(['', 0])
})

test('the release has the chart, both npm packages, the wheel and a bill of materials for this version', async () => {
  expect(await $`helm show chart naru-chart-${version}.tgz`.cwd(RELEASE).text()).toContain(`appVersion: ${version}`)
  for (const name of ['naru', 'naru-client']) {
    const manifest: unknown = await $`tar -xOzf ${name}-${version}.tgz package/package.json`.cwd(RELEASE).json()
    expect(manifest).toMatchObject({ name, version })
  }
  expect(await $`python3 -m zipfile -l naru_client-${version}-py3-none-any.whl`.cwd(RELEASE).text()).toContain(
    'py.typed',
  )
  expect(await Bun.file(join(RELEASE, `naru-${version}.cdx.json`)).json()).toMatchObject({
    metadata: { component: { version } },
  })
})
