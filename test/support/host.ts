// Detects which programs and privileges the tests can use on this host.

import { join } from 'node:path'
import { CAN_SET_CLOCK } from './fake-time.ts'
import { MemoryCgroup } from './memory-cgroup.ts'
import { RELEASES } from './releases.ts'
import { SmallVolume } from './small-volume.ts'

/** Starts each line of test output that reports a missing requirement. */
export const MISSING_REQUIREMENT_PREFIX = 'Skipping tests: '

const REPOSITORY = join(import.meta.dir, '../..')
/** The headless shell comes first, because a full browser renders its own address bar for every context. */
const BROWSER_NAMES = [
  'chromium-headless-shell',
  'chromium',
  'chromium-browser',
  'google-chrome-stable',
  'google-chrome',
]

/** The checks for requirements that are more than a program on the PATH. */
const CAPABILITIES: Readonly<Record<string, () => boolean>> = {
  '127.0.0.2': () => canListenOn('127.0.0.2'),
  // Some hosts forbid user namespaces, or a new /proc inside one.
  bubblewrap: () =>
    succeeds('bwrap', '--unshare-user', '--unshare-pid', '--ro-bind', '/', '/', '--proc', '/proc', 'true'),
  // The library of `broker-host.ts` needs Linux and the headers of the C library.
  'C compiler': () => process.platform === 'linux' && succeeds('cc', '-E', '-include', 'dlfcn.h', '-xc', '/dev/null'),
  chromium: () => findChromium() !== null,
  faketime: () => CAN_SET_CLOCK,
  'git history': () =>
    RELEASES.every(({ commit }) => succeeds('git', '-C', REPOSITORY, 'cat-file', '-e', `${commit}^{tree}`)),
  Linux: () => process.platform === 'linux',
  'memory cgroup': () => MemoryCgroup.isAvailable(),
  mount: () => {
    const volume = new SmallVolume(1 << 20)
    volume.end()
    return volume.isMounted
  },
  // Debian ships the `venv` module with Python, but `ensurepip`, which it needs, in a separate package.
  'python venv': () => succeeds('python3', '-c', 'import ensurepip, venv'),
  root: () => process.getuid?.() === 0,
  seccomp: () => succeeds('grep', '-q', 'user_notif', '/proc/sys/kernel/seccomp/actions_avail'),
}

/** Returns true if `requirement`, a key of `CAPABILITIES` or the name of a program, is available. */
export function isAvailable(requirement: string): boolean {
  return CAPABILITIES[requirement]?.() ?? findProgram(requirement) !== null
}

/** Returns the path of a program, or null. Also searches /usr/sbin, which only root has on its PATH in Debian. */
export function findProgram(name: string): string | null {
  return Bun.which(name, { PATH: `${process.env['PATH'] ?? ''}:/usr/sbin` })
}

/** Returns the browser that the variable CHROMIUM names, or else an installed Chromium or Chrome, or null. */
export function findChromium(): string | null {
  return process.env['CHROMIUM'] ?? BROWSER_NAMES.map(findProgram).find((path) => path !== null) ?? null
}

function succeeds(program: string, ...args: string[]): boolean {
  return findProgram(program) !== null && Bun.spawnSync([program, ...args], { stderr: 'ignore' }).success
}

function canListenOn(hostname: string): boolean {
  try {
    Bun.listen({ hostname, port: 0, socket: { data() {} } }).stop()
    return true
  } catch {
    return false
  }
}
