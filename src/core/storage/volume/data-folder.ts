// The identity of a data folder, created at its first startup. It is stored in two files, so that it survives a bad
// sector. Each file has one line of JSON, followed by a line with its CRC-32 in hex:
//
//   {"format":1,"clusterId":"…","nodeId":1,"directoryId":"…","used":true}
//
// `used` is added once the broker has joined or formed its cluster. From then on, a missing metadata log means data
// loss: the broker has voted and acknowledged writes, so it must not act like a new broker.
//
// `founder` is present from the decision to form a cluster until `used` replaces it. If the broker crashes in between,
// it finishes forming the cluster instead of waiting to join one.
//
// The directory id is random, so a node that restarts with a different disk is not mistaken for the one that had the
// data. A non-empty folder without an identity is rejected.

import { topicIdFromRandomBytes } from '../../foundation/base/index.ts'
import { type Codec, type Disk, DiskError, type EventLogger, type Random } from '../../foundation/ports/index.ts'
import { StorageRefusal, UNUSABLE_FOLDER_ADVICE } from './storage-refusal.ts'

export interface DataFolderIdentity {
  readonly clusterId: string
  readonly nodeId: number
  readonly directoryId: string
}

export interface DataFolderDependencies {
  readonly disk: Disk
  readonly codec: Codec
  readonly random: Random
  readonly events: EventLogger
}

const FORMAT = 1
const FILES = ['identity', 'identity.copy'] as const
const ROOT = ''
export const TOPICS_FOLDER = 'topics'
const FILE_BYTES_MAX = 4096

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })

export class DataFolder {
  readonly identity: DataFolderIdentity
  readonly #dependencies: DataFolderDependencies
  #isUsed: boolean
  /**
   * True if the folder was created to form a new cluster, and the broker had not yet completed its first startup when
   * it opened the folder.
   */
  readonly isFounder: boolean

  private constructor(
    dependencies: DataFolderDependencies,
    identity: DataFolderIdentity,
    isUsed: boolean,
    isFounder: boolean,
  ) {
    this.isFounder = isFounder
    this.identity = identity
    this.#dependencies = dependencies
    this.#isUsed = isUsed
  }

  /** True if a broker has participated in its cluster with this folder. Missing metadata then means data loss. */
  get isUsed(): boolean {
    return this.#isUsed
  }

  /** Durably marks the folder as used. Call this before the broker first serves requests or votes. */
  async markUsed(): Promise<void> {
    if (this.#isUsed) return
    for (const name of FILES) await write(this.#dependencies, name, this.identity, true)
    this.#isUsed = true
  }

  /**
   * Durably changes the folder's cluster id. `identity` keeps the old id, so the caller must reopen the folder to use
   * the new one.
   */
  async replaceClusterId(clusterId: string): Promise<void> {
    const { disk } = this.#dependencies
    // Delete the second identity file first. If a crash left two files that differ, the folder would be unusable. A
    // missing file, in contrast, is restored at the next start.
    disk.remove(FILES[1])
    await disk.syncFolder(ROOT)
    for (const name of FILES) await write(this.#dependencies, name, { ...this.identity, clusterId }, true)
  }

  /**
   * Reads the identity, or creates one in an empty folder. `expected` holds any values that the operator configured.
   * `ignored` lists files that may exist before the first startup, such as a lock file. Throws `StorageRefusal` if the
   * folder is unusable.
   */
  static async open(
    dependencies: DataFolderDependencies,
    expected: { clusterId?: string; nodeId?: number; isFounder?: boolean } = {},
    ignored: readonly string[] = [],
  ): Promise<DataFolder> {
    const readErrors: DiskError[] = []
    const found = FILES.map((name) => readIdentity(dependencies, name, readErrors))
    const good = found.filter((stored) => stored !== null).map(({ identity }) => identity)
    const isUsed = found.some((stored) => stored?.isUsed === true)
    if (good.length === 0 && readErrors.length > 0) throw readErrors[0]
    if (good.length === 0) {
      const created = await create(dependencies, expected, ignored)
      return new DataFolder(dependencies, created, false, expected.isFounder === true)
    }
    const isFounder = !isUsed && found.some((stored) => stored?.isFounder === true)
    const identity = good[0]
    if (good.some((other) => !isSame(identity, other))) {
      throw new StorageRefusal(
        'identity-unreadable',
        `the two identity files in the data directory do not match; ${UNUSABLE_FOLDER_ADVICE}`,
      )
    }
    checkExpectedIdentity(identity, expected)
    for (const [i, name] of FILES.entries()) {
      if (found[i]?.isUsed === isUsed) continue
      dependencies.events.warn('identity-copy-restored', { file: name })
      await write(dependencies, name, identity, isUsed, isFounder)
    }
    return new DataFolder(dependencies, identity, isUsed, isFounder)
  }
}

async function create(
  dependencies: DataFolderDependencies,
  expected: { clusterId?: string; nodeId?: number; isFounder?: boolean },
  ignored: readonly string[],
): Promise<DataFolderIdentity> {
  const known: readonly string[] = [...FILES, ...FILES.map(tempFileName), ...ignored]
  const others = dependencies.disk.list(ROOT).filter((name) => !known.includes(name))
  if (others.length > 0) {
    const hasIdentityFile = FILES.some((name) => dependencies.disk.exists(name))
    throw new StorageRefusal(
      hasIdentityFile ? 'identity-unreadable' : 'identity-missing',
      `the data directory contains ${others.slice(0, 5).join(', ')}, but ` +
        (hasIdentityFile
          ? 'its identity files cannot be read'
          : 'no Naru identity file. Use an empty directory or an existing Naru data directory.'),
    )
  }
  const identity: DataFolderIdentity = {
    clusterId: expected.clusterId ?? randomId(dependencies.random),
    nodeId: expected.nodeId ?? 1,
    directoryId: randomId(dependencies.random),
  }
  for (const name of FILES) await write(dependencies, name, identity, false, expected.isFounder)
  return identity
}

function randomId(random: Random): string {
  const bytes = new Uint8Array(20)
  random.fill(bytes)
  return topicIdFromRandomBytes(bytes)
}

function tempFileName(name: string): string {
  return `${name}.new`
}

async function write(
  { disk, codec }: DataFolderDependencies,
  name: string,
  identity: DataFolderIdentity,
  isUsed: boolean,
  isFounder = false,
): Promise<void> {
  const { clusterId, nodeId, directoryId } = identity
  const line = JSON.stringify({
    format: FORMAT,
    clusterId,
    nodeId,
    directoryId,
    ...(isUsed && { used: true }),
    ...(isFounder && { founder: true }),
  })
  const bytes = encoder.encode(`${line}\n${formatChecksum(codec, line)}\n`)
  const file = disk.open(tempFileName(name), 'create')
  file.truncate(0)
  file.write(bytes, 0)
  await disk.sync([file])
  file.close()
  disk.rename(tempFileName(name), name)
  await disk.syncFolder(ROOT)
}

function formatChecksum(codec: Codec, line: string): string {
  return codec.crc32(encoder.encode(line)).toString(16).padStart(8, '0')
}

/**
 * Reads one identity file. Returns null if it is missing, corrupt or unreadable. An I/O error is added to `readErrors`.
 */
function readIdentity(
  { disk, codec }: DataFolderDependencies,
  name: string,
  readErrors: DiskError[],
): { identity: DataFolderIdentity; isUsed: boolean; isFounder: boolean } | null {
  if (!disk.exists(name)) return null
  const file = disk.open(name, 'read')
  const bytes = new Uint8Array(Math.min(file.size(), FILE_BYTES_MAX))
  let count = 0
  try {
    count = file.read(bytes, 0)
  } catch (error) {
    if (!(error instanceof DiskError)) throw error
    readErrors.push(error)
  } finally {
    file.close()
  }
  const text = textOf(bytes.subarray(0, count))
  const [line, sum, rest] = text.split('\n')
  if (line === undefined || rest !== '' || sum !== formatChecksum(codec, line)) return null
  const fields = JSON.parse(line) as {
    format: number
    clusterId: string
    nodeId: number
    directoryId: string
    used?: boolean
    founder?: boolean
  }
  if (fields.format !== FORMAT) {
    throw new StorageRefusal(
      'newer-format',
      `the data directory has format ${fields.format}, but this version of Naru supports only format ${FORMAT}`,
    )
  }
  const { clusterId, nodeId, directoryId, used, founder } = fields
  return { identity: { clusterId, nodeId, directoryId }, isUsed: used === true, isFounder: founder === true }
}

function textOf(bytes: Uint8Array): string {
  try {
    return decoder.decode(bytes)
  } catch {
    return ''
  }
}

function isSame(a: DataFolderIdentity, b: DataFolderIdentity): boolean {
  return a.clusterId === b.clusterId && a.nodeId === b.nodeId && a.directoryId === b.directoryId
}

function checkExpectedIdentity(identity: DataFolderIdentity, expected: { clusterId?: string; nodeId?: number }): void {
  if (expected.clusterId !== undefined && expected.clusterId !== identity.clusterId) {
    throw new StorageRefusal(
      'foreign-cluster',
      `the data directory belongs to cluster ${identity.clusterId}, not ${expected.clusterId}`,
    )
  }
  if (expected.nodeId !== undefined && expected.nodeId !== identity.nodeId) {
    throw new StorageRefusal(
      'foreign-node',
      `the data directory belongs to broker ${identity.nodeId}, not ${expected.nodeId}. Check --node-id and ` +
        '--data.',
    )
  }
}
