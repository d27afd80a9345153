// Detects whether the data folder has been replaced by an older copy since the broker last ran. The file `starts`
// lists the incarnation ids of the latest processes that ran on the folder. It also names the last
// process that stopped cleanly. On registration, the controller returns the broker's previous incarnation id, which is
// compared with this file.

import { type ChecksummedFileContext, readChecksummedFile, writeChecksummedFile } from './checksummed-file.ts'

/**
 * The result of checking the data folder against the last process that this broker registered with the controller:
 * - `current`: that process stopped cleanly on this folder, so no acknowledged record is missing.
 * - `unproven`: that process ran on this folder but did not stop cleanly. It may have crashed, or the folder may be a
 *   disk snapshot taken while it was running.
 * - `rolled-back`: that process never ran on this folder, so the folder is an older copy.
 */
export type DataFolderRollbackStatus = 'current' | 'unproven' | 'rolled-back'

interface StoredStarts {
  /** The incarnation ids of recent processes, oldest first. */
  readonly incarnations: readonly string[]
  readonly stoppedCleanly: string | null
}

const PATH = 'starts'
/**
 * Number of incarnation ids to retain. A process adds its id even if it exits before it registers, so the last
 * registered id may not be the newest in the list.
 */
const INCARNATIONS_MAX = 64

export class BrokerStartHistory {
  readonly #context: ChecksummedFileContext
  readonly #incarnationId: string
  /** The contents of the file when this process started. Null if the file was missing or corrupt. */
  readonly #found: StoredStarts | null
  #isRecorded = false

  constructor(context: ChecksummedFileContext, incarnationId: string) {
    this.#context = context
    this.#incarnationId = incarnationId
    const text = readChecksummedFile(context, PATH)
    this.#found = text === null ? null : (JSON.parse(text) as StoredStarts)
  }

  /** Whether the folder has the file, which implies that the cluster has reached feature level 6. */
  get exists(): boolean {
    return this.#found !== null
  }

  /**
   * Determines the folder's state. `previous` is the incarnation that was registered before this one, if the controller
   * recorded one.
   */
  classifyFolder(previous: string | undefined): DataFolderRollbackStatus {
    if (this.#found === null || previous === undefined) return 'unproven'
    if (this.#found.stoppedCleanly === previous) return 'current'
    const { incarnations } = this.#found
    return incarnations.includes(previous) ? 'unproven' : 'rolled-back'
  }

  /**
   * Adds this process to the file. If the file exists, call this before registering with the controller. Otherwise a
   * crash in between would look like a rollback.
   */
  async recordStart(): Promise<void> {
    if (!this.#isRecorded) this.#isRecorded = await this.#write(this.#found?.stoppedCleanly ?? null)
  }

  /**
   * Records a clean stop. Call it after every log is synced and closed, and only if every replica is known to be
   * complete.
   */
  async recordCleanStop(): Promise<void> {
    await this.#write(this.#incarnationId)
  }

  #write(stoppedCleanly: string | null): Promise<boolean> {
    const incarnations = [...(this.#found?.incarnations ?? []), this.#incarnationId].slice(-INCARNATIONS_MAX)
    const stored: StoredStarts = { incarnations, stoppedCleanly }
    return writeChecksummedFile(this.#context, PATH, JSON.stringify(stored))
  }
}
