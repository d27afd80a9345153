// The `naru doctor` checks of the host and of the disk that holds the data directory.

import { numberOfDFGCompiles } from 'bun:jsc'
import { randomBytes } from 'node:crypto'
import * as fs from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import {
  findMemoryLimit,
  childEnvironment,
  descriptorLimit,
  checkFolderAccess,
  inspectDataFolder,
  measureVolume,
} from '../../host/index.ts'
import { formatBytes } from '../output.ts'

export interface DoctorCheck {
  /** Result of the check. `fail` means that a broker should not run in this condition. */
  readonly state: 'ok' | 'warn' | 'fail'
  readonly check: string
  readonly found: string
  readonly want: string
  readonly fix: string
}

const MIB = 1024 * 1024
const FSYNC_SAMPLES = 200
const WRITTEN_MIB = 256
const FREE_BYTES_MIN = 2_048 * MIB
/** The value that `numberOfDFGCompiles` returns if the JIT compiler is disabled. */
const NO_JIT = 1_000_000
/** Known file systems by Linux magic number. Those rated `warn` or `fail` have a slow or unreliable fsync. */
const FILE_SYSTEMS: Readonly<Record<number, { name: string; state: DoctorCheck['state'] }>> = {
  0xef53: { name: 'ext4', state: 'ok' },
  0x58465342: { name: 'xfs', state: 'ok' },
  0x9123683e: { name: 'btrfs', state: 'ok' },
  0x2fc12fc1: { name: 'zfs', state: 'ok' },
  0x01021994: { name: 'tmpfs (in memory)', state: 'fail' },
  0x794c7630: { name: 'overlay (container)', state: 'warn' },
  0x6969: { name: 'nfs (network)', state: 'warn' },
  0x4d44: { name: 'FAT', state: 'fail' },
}

const MACOS_SYNC_CHECK: DoctorCheck = {
  state: 'warn',
  check: 'durable sync',
  found: 'macOS',
  want: 'Linux',
  fix: "on macOS, a sync does not flush the drive's cache, so a power loss can lose acknowledged records. Use Linux in production.",
}

export function runHostChecks(statedMemoryBytes: number): DoctorCheck[] {
  const descriptors = descriptorLimit()
  const isCompiled = numberOfDFGCompiles(runHostChecks) !== NO_JIT
  const { bytes: memory, source } = findMemoryLimit(statedMemoryBytes)
  return [
    {
      state: descriptors < 4_096 ? 'fail' : descriptors < 65_536 ? 'warn' : 'ok',
      check: 'file descriptors',
      found: String(descriptors),
      want: '65536 or more',
      fix: 'raise the open file limit with ulimit -n before you start the broker, or set LimitNOFILE= in its systemd unit',
    },
    {
      state: isCompiled ? 'ok' : 'fail',
      check: 'compiled code',
      found: isCompiled ? 'JIT enabled' : 'JIT disabled',
      want: 'JIT enabled',
      fix:
        'the broker is several times slower without JIT compilation. Remove MemoryDenyWriteExecute=yes or the ' +
        'equivalent security policy.',
    },
    {
      state: memory < 512 * MIB ? 'warn' : 'ok',
      check: 'memory',
      found: formatBytes(memory),
      want: '512 MiB or more',
      fix:
        source === '--memory-bytes'
          ? 'raise --memory-bytes to at least 512 MiB'
          : 'give the host or container at least 512 MiB of memory',
    },
    ...swapChecks(),
    ...timeChecks(),
    ...(process.platform === 'darwin' ? [MACOS_SYNC_CHECK] : []),
  ]
}

/** Checks swap usage. Returns no checks if the system does not report it. */
function swapChecks(): DoctorCheck[] {
  const meminfo = fs.existsSync('/proc/meminfo') ? fs.readFileSync('/proc/meminfo', 'utf8') : ''
  const bytesOf = (name: string): number => 1024 * Number(new RegExp(`^${name}: +(\\d+)`, 'm').exec(meminfo)?.[1])
  const usedBytes = bytesOf('SwapTotal') - bytesOf('SwapFree')
  if (Number.isNaN(usedBytes)) return []
  return [
    {
      state: usedBytes > 0 ? 'warn' : 'ok',
      check: 'swap in use',
      found: formatBytes(usedBytes),
      want: 'none',
      fix:
        'swapping can stall a broker until the cluster considers it dead. Run sysctl vm.swappiness=1, or set ' +
        'MemorySwapMax=0 in its systemd unit.',
    },
  ]
}

/**
 * Checks the kernel's clock synchronization flag, which works with any NTP daemon. Returns no checks if systemd is
 * unavailable, as in a container.
 */
function timeChecks(): DoctorCheck[] {
  if (Bun.which('timedatectl') === null) return []
  const result = Bun.spawnSync(['timedatectl', 'show', '--property=NTPSynchronized', '--value'], {
    env: childEnvironment(),
    timeout: 5_000,
  })
  const found = result.stdout.toString().trim()
  if (found !== 'yes' && found !== 'no') return []
  const fix =
    'run timedatectl set-ntp true, or install chrony. The broker uses the clock for record timestamps, schedules ' +
    'and token expiry.'
  return [{ state: found === 'yes' ? 'ok' : 'warn', check: 'clock synchronised', found, want: 'yes', fix }]
}

/**
 * Checks the data directory. Afterwards it removes any directories that it created, because a broker that runs as
 * another user could not use them.
 */
export function runDataDirectoryChecks(folder: string): DoctorCheck[] {
  const created: string[] = []
  for (let path = resolve(folder); !fs.existsSync(path); path = dirname(path)) created.push(path)
  try {
    return checkDataDirectory(folder)
  } finally {
    for (const path of created) if (fs.existsSync(path)) fs.rmdirSync(path)
  }
}

function checkDataDirectory(folder: string): DoctorCheck[] {
  const error = checkFolderAccess(folder)
  const check = 'data folder'
  if (error !== null) {
    return [{ state: 'fail', check, found: error, want: 'writable', fix: `sudo chown "$(id -u)" ${folder}` }]
  }
  const { type } = fs.statfsSync(folder)
  const { freeBytes } = measureVolume(folder)
  const kind = FILE_SYSTEMS[type] ?? { name: `0x${type.toString(16)}`, state: 'ok' }
  const { uid, mode: bits } = fs.statSync(folder)
  const mode = bits & 0o777
  const user = process.getuid?.() ?? uid
  const contents = inspectDataFolder(folder)
  const fix = 'a broker refuses this directory. Give it an empty one, which may be inside this one'
  return [
    ...(contents.kind === 'foreign'
      ? [{ state: 'warn', check: 'its contents', found: 'other files', want: 'only Naru data', fix } as const]
      : []),
    {
      state: (mode & 0o077) === 0 ? 'ok' : 'warn',
      check,
      found: `mode ${mode.toString(8).padStart(4, '0')}`,
      want: '0700',
      fix: `run chmod 700 ${folder} (the broker also does this at startup)`,
    },
    {
      state: uid === user ? 'ok' : 'warn',
      check: 'its owner',
      found: `uid ${uid}`,
      want: `uid ${user}`,
      fix: `run the broker and naru doctor as the owner of the data directory, or run sudo chown -R ${user} ${folder}`,
    },
    {
      state: kind.state,
      check: 'file system',
      found: kind.name,
      want: 'ext4, xfs, btrfs or zfs',
      fix: 'put the data directory on a local disk; in a container, mount a volume',
    },
    {
      state: freeBytes < FREE_BYTES_MIN ? 'warn' : 'ok',
      check: 'free space',
      found: formatBytes(freeBytes),
      want: '2 GiB or more',
      fix:
        'free some disk space. When space is low, the broker deletes old records earlier and eventually rejects ' +
        'writes.',
    },
    syncCheck(folder),
    // Skip the write benchmark if it could leave a running broker short of disk space.
    ...(freeBytes < FREE_BYTES_MIN + WRITTEN_MIB * MIB ? [] : [writeCheck(folder)]),
  ]
}

/** Calls `use` with a temporary file in `folder` and then deletes the file. */
function withTempFile(folder: string, use: (file: number) => void): void {
  const path = join(folder, `.doctor-${randomBytes(8).toString('hex')}`)
  const file = fs.openSync(path, 'wx', 0o600)
  try {
    use(file)
  } finally {
    fs.closeSync(file)
    fs.rmSync(path)
  }
}

/** Measures sequential write throughput. The data is random because some file systems compress it. */
function writeCheck(folder: string): DoctorCheck {
  const block = randomBytes(MIB)
  let mibPerS = 0
  withTempFile(folder, (file) => {
    const beganMs = performance.now()
    for (let i = 0; i < WRITTEN_MIB; i++) fs.writeFileSync(file, block)
    fs.fdatasyncSync(file)
    mibPerS = Math.round((1_000 * WRITTEN_MIB) / (performance.now() - beganMs))
  })
  return {
    state: mibPerS < 50 ? 'warn' : 'ok',
    check: `write of ${WRITTEN_MIB} MiB`,
    found: `${mibPerS} MiB/s`,
    want: '50 MiB/s or more',
    fix: 'a slow disk limits how fast the broker can store and replicate records. Use an SSD or a faster volume.',
  }
}

/**
 * Measures the latency of writing and syncing 4 KiB. Every write must wait for such a sync before it is acknowledged.
 */
function syncCheck(folder: string): DoctorCheck {
  const times: number[] = []
  withTempFile(folder, (file) => {
    const block = Buffer.alloc(4_096, 1)
    for (let i = 0; i < FSYNC_SAMPLES; i++) {
      const beganMs = performance.now()
      fs.writeSync(file, block, 0, block.length, i * block.length)
      fs.fdatasyncSync(file)
      times.push(performance.now() - beganMs)
    }
  })
  times.sort((a, b) => a - b)
  const [median, slow] = [times[FSYNC_SAMPLES / 2], times[FSYNC_SAMPLES * 0.99 - 1]]
  return {
    state: slow > 100 ? 'fail' : median > 5 || slow > 20 ? 'warn' : 'ok',
    check: 'sync of 4 KiB',
    found: `${median.toFixed(2)} ms, p99 ${slow.toFixed(1)} ms`,
    want: '5 ms, p99 20 ms',
    fix: 'every acknowledged write waits for an fsync. Use an SSD that is dedicated to the broker.',
  }
}
