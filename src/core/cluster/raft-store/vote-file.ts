// Persists a replica's term and vote in two copies, so that one corrupt copy loses nothing. The copies are written and
// synced one after the other, so a crash tears at most one. The file is preallocated, so saving a vote works on a full
// disk. See state-file.ts in core/cluster/raft for the format.

import { assert, SerialExecutor } from '../../foundation/base/index.ts'
import type { LogContext } from '../../storage/log/index.ts'
import { DiskError, type DiskFile } from '../../foundation/ports/index.ts'
import {
  VOTE_STATE_COPY_BYTES,
  VOTE_STATE_COPY_POSITIONS,
  decodeVoteStateFile,
  encodeVoteState,
  type ReplicaId,
  VOTE_STATE_FILE_BYTES,
  type VoteStateFileContents,
  type VoteState,
} from '../raft/index.ts'

const NAME = 'vote'

export class VoteFile {
  readonly replica: ReplicaId
  readonly #folder: string
  readonly #context: LogContext
  #file: DiskFile | null = null
  /** A counter that increases with each save. If both copies are valid, the one with the higher value is newer. */
  #sequence = 0
  #vote: VoteState = { term: 0, votedFor: null }
  readonly #saves = new SerialExecutor()

  constructor(folder: string, replica: ReplicaId, context: LogContext) {
    this.#folder = folder
    this.replica = replica
    this.#context = context
  }

  get vote(): VoteState {
    return this.#vote
  }

  /** Reads the file. If one copy is corrupt or outdated, rewrites that copy before resolving. */
  async read(): Promise<VoteStateFileContents> {
    const path = `${this.#folder}/${NAME}`
    const { disk, codec, events, commits } = this.#context
    if (!disk.exists(path)) return { kind: 'absent' }
    this.#file = disk.open(path, 'write')
    const { bytes, refused } = this.#readCopies(this.#file)
    const found = decodeVoteStateFile(bytes, codec)
    if (found.kind !== 'found') return found
    this.#sequence = found.state.sequence
    this.#vote = found.state.vote
    if (found.staleCopies.length > 0) events.warn('vote-copy-restored', { path })
    // Recreate the file, because an unreadable sector may also reject partial writes.
    if (refused !== null) {
      this.#file.close()
      await this.create(this.#vote)
      return found
    }
    for (const copy of found.staleCopies) this.#write(copy, this.#vote)
    // The data may be only in the page cache if the previous process crashed before its sync.
    await commits.syncNow([this.#file], [])
    return found
  }

  /** Reads each copy separately, because one may be in an unreadable sector. Throws if both reads fail. */
  #readCopies(file: DiskFile): { bytes: Uint8Array; refused: DiskError | null } {
    const bytes = new Uint8Array(VOTE_STATE_FILE_BYTES)
    let refused: DiskError | null = null
    for (const position of VOTE_STATE_COPY_POSITIONS) {
      try {
        file.read(bytes.subarray(position, position + VOTE_STATE_COPY_BYTES), position)
      } catch (error) {
        if (refused !== null || !(error instanceof DiskError)) throw error
        refused = error
      }
    }
    return { bytes, refused }
  }

  /**
   * Creates the file, or replaces a partly unreadable one. It is renamed to its final name only after it is complete
   * and synced.
   */
  async create(vote: VoteState): Promise<void> {
    const { disk, commits } = this.#context
    const path = `${this.#folder}/${NAME}`
    this.#file = disk.open(`${path}.new`, 'create')
    this.#vote = vote
    this.#sequence = 1
    this.#write(0, vote)
    this.#write(1, vote)
    await commits.syncNow([this.#file], [])
    this.#file.close()
    disk.rename(`${path}.new`, path)
    await commits.syncNow([], [this.#folder])
    this.#file = disk.open(path, 'write')
  }

  /** Saves the vote durably in both copies. No message that depends on it may be sent before this resolves. */
  save(vote: VoteState): Promise<void> {
    return this.#saves.run(() => this.#save(vote))
  }

  /** Waits for a save in progress and closes the file. A vote request may arrive during shutdown. */
  close(): Promise<void> {
    return this.#saves.run(() => {
      this.#file?.close()
      this.#file = null
    })
  }

  async #save(vote: VoteState): Promise<void> {
    this.#sequence++
    for (const copy of [0, 1] as const) {
      this.#write(copy, vote)
      await this.#context.commits.syncNow([this.#file!], [])
    }
    this.#vote = vote
  }

  #write(copy: 0 | 1, vote: VoteState): void {
    assert(this.#file !== null, 'the state file is open')
    const { replica } = this
    this.#file.write(
      encodeVoteState({ replica, sequence: this.#sequence, vote }, this.#context.codec),
      VOTE_STATE_COPY_POSITIONS[copy],
    )
  }
}
