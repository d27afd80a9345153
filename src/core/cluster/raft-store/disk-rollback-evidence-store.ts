// Detects that a data folder was rolled back to an older copy, using two small files in the metadata folder:
//
// - `origin` stores the id that the file system assigned to that file. A copy of the file gets a different id, so a
//   mismatch shows that the folder was copied or restored file by file. Each start replaces the file, so a backup
//   unpacked over the folder also causes a mismatch.
// - `witness` stores, for each other voter, the last committed entry that the voter reported having on disk. If that
//   voter later lacks the entry, its folder was rolled back. This also detects block-level snapshots, which preserve
//   file ids. The file is written. It also notes that pre-votes may list voters.
//
// Each file is one line of JSON followed by a line with its CRC-32. Detection is best effort: an absent or corrupt file
// is ignored, and so is a failed write. Only `origin` is synced, once per start. Older versions ignore the files.

import type { LogContext } from '../../storage/log/index.ts'
import { DiskError } from '../../foundation/ports/index.ts'
import {
  isPositionBefore,
  isReplicaId,
  nodeIdOf,
  type RaftLogPosition,
  type ReplicaId,
  type RollbackEvidenceStore,
} from '../raft/index.ts'

const ORIGIN = 'origin'
const WITNESS = 'witness'
/**
 * While a rolled-back replica is catching up, the `origin` file contains this value instead of the file id. The replica
 * is therefore still treated as rolled back after a restart.
 */
const ROLLED_BACK = 'rolled-back'
const SHARES_VOTERS = 'shares-voters'
const FILE_BYTES_MAX = 16_384
const WITNESSED_MAX = 64

type Context = Pick<LogContext, 'disk' | 'codec'>

export class DiskRollbackEvidenceStore implements RollbackEvidenceStore {
  readonly #folder: string
  readonly #context: Context
  readonly #witnessed = new Map<ReplicaId, RaftLogPosition>()
  #isRolledBack: boolean
  #sharesVoters: boolean

  /**
   * If `isTrusted` is true, a copied data folder is not treated as rolled back. Pass true if the folder has no log, or
   * if the broker has no peers with which to compare its data.
   */
  constructor(folder: string, context: Context, isTrusted: boolean) {
    this.#folder = folder
    this.#context = context
    const origin = this.#read(ORIGIN)
    const fileId = origin === null ? null : this.#fileId(ORIGIN)
    this.#isRolledBack = !isTrusted && (origin === ROLLED_BACK || (fileId !== null && origin !== fileId))
    // Do not replace `origin` if it shows a rollback. A power loss before `syncOrigin` could leave the new file empty,
    // and the rollback would go undetected.
    if (!this.#isRolledBack) this.#writeOrigin()
    const witnessed = this.#read(WITNESS)
    this.#sharesVoters = Array.isArray(witnessed) && witnessed.includes(SHARES_VOTERS)
    for (const entry of Array.isArray(witnessed) ? witnessed : []) {
      const [voter, index, term]: unknown[] = Array.isArray(entry) ? entry : []
      if (typeof voter === 'string' && isReplicaId(voter) && typeof index === 'number' && typeof term === 'number')
        this.#witnessed.set(voter, { index, term })
    }
  }

  /** Makes `origin` durable, so that a copy taken after a power loss is still detected. Rejects if the sync fails. */
  async syncOrigin(): Promise<void> {
    const { disk } = this.#context
    const path = `${this.#folder}/${ORIGIN}`
    const file = disk.exists(path) ? ignoreDiskError(() => disk.open(path, 'write')) : null
    if (file === null) return
    try {
      await disk.sync([file])
    } finally {
      file.close()
    }
    await disk.syncFolder(this.#folder)
  }

  get isRolledBack(): boolean {
    return this.#isRolledBack
  }

  setRolledBack(isRolledBack: boolean): void {
    if (isRolledBack === this.#isRolledBack) return
    this.#isRolledBack = isRolledBack
    this.#writeOrigin()
  }

  get sharesVoters(): boolean {
    return this.#sharesVoters
  }

  shareVoters(): void {
    if (this.#sharesVoters) return
    this.#sharesVoters = true
    // A broker without other voters stores the note with the first report that it receives.
    if (this.#witnessed.size > 0) this.#writeWitness()
  }

  witnessed(voter: ReplicaId): RaftLogPosition | null {
    return this.#witnessed.get(voter) ?? null
  }

  witness(voter: ReplicaId, stored: RaftLogPosition): void {
    const known = this.#witnessed.get(voter)
    if (known !== undefined && !isPositionBefore(known, stored)) return
    // Delete all entries of this node before inserting, so that the map stays ordered by the time of the last report.
    // This also removes the entries for the node's earlier data folders, which never rejoin the cluster.
    for (const other of this.#witnessed.keys()) if (nodeIdOf(other) === nodeIdOf(voter)) this.#witnessed.delete(other)
    this.#witnessed.set(voter, stored)
    if (this.#witnessed.size > WITNESSED_MAX) this.#witnessed.delete(this.#witnessed.keys().next().value!)
    this.#writeWitness()
  }

  #writeWitness(): void {
    const entries = [...this.#witnessed].map(([replica, { index, term }]) => [replica, index, term])
    ignoreDiskError(() => this.#write(WITNESS, () => (this.#sharesVoters ? [...entries, SHARES_VOTERS] : entries)))
  }

  #fileId(name: string): string | null {
    return ignoreDiskError(() => this.#context.disk.fileId?.(`${this.#folder}/${name}`) ?? null)
  }

  #writeOrigin(): void {
    const { disk } = this.#context
    const path = `${this.#folder}/${ORIGIN}`
    const name = `${ORIGIN}.new`
    const isWritten = ignoreDiskError(() => {
      if (!this.#isRolledBack && (disk.fileId?.(this.#folder) ?? null) === null) return false
      disk.remove(`${this.#folder}/${name}`)
      this.#write(name, () => (this.#isRolledBack ? ROLLED_BACK : this.#fileId(name)))
      disk.rename(`${this.#folder}/${name}`, path)
      return true
    })
    if (isWritten !== true && !this.#isRolledBack && disk.exists(path)) ignoreDiskError(() => disk.remove(path))
  }

  /**
   * Writes a line of JSON and its checksum to a file. `value` supplies the contents and is called once the file exists.
   */
  #write(name: string, value: () => unknown): void {
    const file = this.#context.disk.open(`${this.#folder}/${name}`, 'create')
    try {
      const line = JSON.stringify(value())
      file.write(new TextEncoder().encode(`${line}\n${this.#checksum(line)}\n`), 0)
    } finally {
      file.close()
    }
  }

  /**
   * Reads a file. Returns null if it is absent, unreadable or corrupt. Ignores any trailing bytes that remain from
   * longer, earlier contents.
   */
  #read(name: string): unknown {
    const { disk } = this.#context
    const path = `${this.#folder}/${name}`
    if (!disk.exists(path)) return null
    return ignoreDiskError((): unknown => {
      const file = disk.open(path, 'read')
      try {
        const bytes = new Uint8Array(Math.min(file.size(), FILE_BYTES_MAX))
        const [line, checksum] = new TextDecoder().decode(bytes.subarray(0, file.read(bytes, 0))).split('\n')
        return line !== '' && checksum === this.#checksum(line) ? JSON.parse(line) : null
      } finally {
        file.close()
      }
    })
  }

  #checksum(line: string): string {
    return this.#context.codec.crc32(new TextEncoder().encode(line)).toString(16).padStart(8, '0')
  }
}

/**
 * Deletes the files that detect rollbacks, both of this folder and of other voters' folders. At the next start, this
 * folder is then not treated as rolled back.
 */
export async function removeRollbackFiles(folder: string, { disk }: Context): Promise<void> {
  for (const name of [ORIGIN, WITNESS]) disk.remove(`${folder}/${name}`)
  await disk.syncFolder(folder)
}

function ignoreDiskError<Value>(run: () => Value): Value | null {
  try {
    return run()
  } catch (error) {
    if (error instanceof DiskError) return null
    throw error
  }
}
