// A persistent flag which records that recovery truncated batches that may once have been intact. Usually these are
// unsynced writes torn by a power loss, and no data is lost. But the recovery checkpoint can be older than the last
// sync, and a bit flip in that range looks the same. The log then lacks acknowledged records that other replicas have.
// A leader with this flag therefore compares logs with its followers first, even after another restart.
//
//   cut    an empty file in the log's folder, created before the truncation
//
// The file is deleted without a sync. If a power loss restores it, the next leader only repeats the comparison.

import type { Disk } from '../../../foundation/ports/index.ts'
import type { GroupCommit } from '../../volume/index.ts'

const FILE_NAME = 'cut'

export class TruncationMarkerFile {
  readonly #disk: Disk
  readonly #folder: string
  #isSet: boolean

  /** `names` is the listing of `folder`. Passing it saves a file system call. */
  constructor(disk: Disk, folder: string, names?: readonly string[]) {
    this.#disk = disk
    this.#folder = folder
    this.#isSet = names?.includes(FILE_NAME) ?? disk.exists(this.#path)
  }

  get isSet(): boolean {
    return this.#isSet
  }

  /** Sets the flag. Resolves when it is durable. */
  async write(commits: GroupCommit): Promise<void> {
    this.#disk.open(this.#path, 'create').close()
    await commits.syncNow([], [this.#folder])
    this.#isSet = true
  }

  remove(): void {
    if (this.#isSet) this.#disk.remove(this.#path)
    this.#isSet = false
  }

  get #path(): string {
    return `${this.#folder}/${FILE_NAME}`
  }
}
