// Names, lists, writes and deletes the snapshot files of one kind in a log's folder:
//
//   <20-digit offset><extension>            a snapshot of the state below that offset
//   <20-digit offset><extension><suffix>    a related file, such as an unfinished snapshot or a backup copy
//
// This class never syncs or interprets a file. The format and the durability rules belong to each owner.

import type { Disk, DiskFile } from '../../foundation/ports/index.ts'

const OFFSET_DIGITS = 20
const NAME_PATTERN = /^(\d{20})(\..+)$/

/** A file that `SnapshotDirectory.list` found. */
export interface SnapshotFile {
  readonly path: string
  readonly offset: number
  /** The part of the name after the extension. Empty for the snapshot itself. */
  readonly suffix: string
}

export class SnapshotDirectory {
  readonly #disk: Disk
  readonly #folder: string
  readonly #extension: string
  readonly #suffixes: readonly string[]

  /** `extension` and each of `suffixes` start with a dot. Files with any other ending are ignored. */
  constructor(disk: Disk, folder: string, extension: string, suffixes: readonly string[]) {
    this.#disk = disk
    this.#folder = folder
    this.#extension = extension
    this.#suffixes = suffixes
  }

  pathOf(offset: number, suffix = ''): string {
    return `${this.#folder}/${String(offset).padStart(OFFSET_DIGITS, '0')}${this.#extension}${suffix}`
  }

  /** Lists the snapshots and their related files, in ascending order of offset. */
  list(): SnapshotFile[] {
    const files: SnapshotFile[] = []
    for (const name of this.#disk.list(this.#folder)) {
      const match = NAME_PATTERN.exec(name)
      if (match === null || !match[2].startsWith(this.#extension)) continue
      const suffix = match[2].slice(this.#extension.length)
      if (suffix === '' || this.#suffixes.includes(suffix))
        files.push({ path: `${this.#folder}/${name}`, offset: Number(match[1]), suffix })
    }
    return files
  }

  /** Lists the snapshots without their related files, in ascending order of offset. */
  listSnapshots(): SnapshotFile[] {
    return this.list().filter(({ suffix }) => suffix === '')
  }

  /**
   * Writes the file at `path` from the chunks that `fill` appends, replacing any earlier contents. Resolves to the open
   * file, which the caller may sync and must close. If the write fails, deletes the file and rethrows the error.
   */
  async write(path: string, fill: (append: (chunk: Uint8Array) => void) => Promise<void>): Promise<DiskFile> {
    let opened: DiskFile | null = null
    try {
      const file = this.#disk.open(path, 'create')
      opened = file
      if (file.size() > 0) file.truncate(0)
      let position = 0
      await fill((chunk) => {
        file.write(chunk, position)
        position += chunk.length
      })
      return file
    } catch (error) {
      opened?.close()
      this.#disk.remove(path)
      throw error
    }
  }

  /** Deletes the snapshot at `offset` and its related files. */
  remove(offset: number): void {
    for (const suffix of ['', ...this.#suffixes]) this.#disk.remove(this.pathOf(offset, suffix))
  }

  /** Deletes every listed file for which `isObsolete` returns true. */
  prune(isObsolete: (file: SnapshotFile) => boolean): void {
    for (const file of this.list()) if (isObsolete(file)) this.#disk.remove(file.path)
  }
}
