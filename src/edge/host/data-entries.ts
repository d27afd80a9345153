// Names the entries that a broker keeps in its data directory, and tells such a directory from any other. A command
// must inspect a directory before it creates or changes anything there, and may then touch only these entries.

import * as fs from 'node:fs'
import { join } from 'node:path'
import { VOLUME_SYSTEM_ENTRIES } from './volume.ts'

/** The entries that the broker cannot run without. Operators may keep other files beside them. */
export const REQUIRED_ENTRIES: readonly string[] = [
  'lock',
  'identity',
  'identity.copy',
  'journal',
  'partitions',
  'peers',
  'running',
  'starts',
  'high-watermarks',
  'metadata',
  'topics',
]
export const OWN_ENTRIES: ReadonlySet<string> = new Set([
  ...REQUIRED_ENTRIES,
  'lock.holder',
  'lock-journal',
  'peers.site',
  'topic-defaults',
  'queue-charts.gz',
  'disk-probe',
  'stray',
  'set-aside',
])
/** A broker creates these only after its identity, so without other evidence they are somebody else's. */
const LATER_ENTRIES: readonly string[] = ['identity', 'identity.copy', 'metadata', 'topics', 'stray', 'set-aside']
const SEGMENT_FILE = /^\d{20}\.log$/
const NAMES_SHOWN_MAX = 5

export type FolderContents =
  /** The directory is missing or empty, or has only what a broker writes before its identity. */
  | { readonly kind: 'unused' }
  /** A broker has used the directory. Its identity files may be lost. */
  | { readonly kind: 'broker' }
  | { readonly kind: 'foreign'; readonly description: string }

/** Whether a broker may have created the entry `name` at the top of its data directory. */
export function isOwnEntry(name: string): boolean {
  return OWN_ENTRIES.has(name.replace(/\.new$/, ''))
}

/** Only reads. A directory that cannot be listed counts as unused, so the caller must also check its access. */
export function inspectDataFolder(folder: string): FolderContents {
  const names = list(folder).filter((name) => !VOLUME_SYSTEM_ENTRIES.has(name))
  if (names.length === 0) return { kind: 'unused' }
  if (hasBrokerData(folder)) return { kind: 'broker' }
  const others = names.filter((name) => !isOwnEntry(name) || LATER_ENTRIES.includes(name))
  if (others.length === 0 && hasFirstFiles(folder)) return { kind: 'unused' }
  const shown = (others.length > 0 ? others : names).toSorted().slice(0, NAMES_SHOWN_MAX)
  return { kind: 'foreign', description: `${folder} contains ${shown.join(', ')}, but no Naru identity file` }
}

function hasBrokerData(folder: string): boolean {
  const hasSegment = (path: string, depth: number): boolean =>
    list(path).some((name) => (depth === 0 ? SEGMENT_FILE.test(name) : hasSegment(join(path, name), depth - 1)))
  const isIdentity = (name: string): boolean => /^\{"format":\d+,"clusterId"/.test(readHead(join(folder, name)))
  if (['identity', 'identity.copy'].some(isIdentity)) return true
  // Other programs use such names too. Kafka, for example, names its segments in the same way.
  const hasLaterFiles = fs.existsSync(join(folder, 'metadata', 'vote')) || hasSegment(join(folder, 'topics'), 2)
  return hasLaterFiles && hasFirstFiles(folder)
}

/** A broker first creates its lock, which stays empty, and then its journal, which a crash can leave without a header. */
function hasFirstFiles(folder: string): boolean {
  const [lock, journal] = ['lock', 'journal'].map((name) => readHead(join(folder, name)))
  if (lock !== '') return false
  return journal.startsWith('naru.jnl') || (fs.existsSync(join(folder, 'lock')) && journal.replaceAll('\0', '') === '')
}

function list(folder: string): string[] {
  try {
    return fs.readdirSync(folder)
  } catch {
    return []
  }
}

/** Returns the first bytes of a file, or an empty string if they cannot be read. It does not wait for a named pipe. */
function readHead(path: string): string {
  try {
    const file = fs.openSync(path, fs.constants.O_RDONLY | fs.constants.O_NONBLOCK)
    try {
      const bytes = Buffer.alloc(32)
      return bytes.toString('latin1', 0, fs.readSync(file, bytes))
    } finally {
      fs.closeSync(file)
    }
  } catch {
    return ''
  }
}
