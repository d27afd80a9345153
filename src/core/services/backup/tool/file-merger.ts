// Merges small data files for the point that a run is about to add. Earlier points keep their own files until they
// expire, so to commit.ts a merged file is like any other new file. A backup succeeds even if its merges fail.

import { concatBytes } from '../../../foundation/base/index.ts'
import { forEachConcurrently } from './concurrency.ts'
import { BackupError, type BackupToolContext } from './context.ts'
import { describeDataFile, lowestCompactedOffset } from './data-file.ts'
import { type DataFile, dataFileName, type Manifest } from './manifest.ts'
import { type FileMerge, planMerges } from './merge-plan.ts'
import { checkOwnership } from './progress.ts'
import { readDataFile } from './verify.ts'

/** A run starts no further merge once it has reached one of these limits. Later runs continue. */
const RUN_FILES_MAX = 8_192
const RUN_BYTES_MAX = 256 * 1024 * 1024
const RUN_MS_MAX = 20_000

export class FileMerger {
  readonly #context: BackupToolContext
  /** The first file of a merge maps to the merged file, and the others to nothing. */
  readonly #replacements = new Map<DataFile, DataFile[]>()
  /** Includes a failed write, which may still have been stored. */
  readonly #writtenNames: string[] = []
  #readFiles = 0
  #readBytes = 0
  #problem: string | null = null

  constructor(context: BackupToolContext) {
    this.#context = context
  }

  /** Returns a manifest with the same batches in fewer files. */
  async run(manifest: Manifest): Promise<Manifest> {
    const { clock, files, filesPerMerge, warn } = this.#context
    const endMs = clock.monotonic() + RUN_MS_MAX
    try {
      for (const merge of planMerges(manifest, filesPerMerge)) {
        if (this.#readFiles >= RUN_FILES_MAX || this.#readBytes >= RUN_BYTES_MAX || clock.monotonic() >= endMs) break
        await this.#merge(merge)
      }
    } catch (error) {
      // The manifest may need the space. No progress file lists these files, so no other run can be using them.
      this.#problem = (error as Error).message
      this.#replacements.clear()
      await forEachConcurrently(this.#writtenNames, (name) => files.remove(name)).catch(() => {})
    }
    if (this.#problem !== null) {
      // A run that has overtaken this one may have deleted the files.
      await checkOwnership(this.#context, manifest.id)
      warn(`some small files were not merged: ${this.#problem}`)
    }
    const partitions = manifest.partitions.map((copy) => ({
      ...copy,
      files: copy.files.flatMap((file) => this.#replacements.get(file) ?? file),
    }))
    return { ...manifest, partitions }
  }

  /** Skips the merge if one of its files is unreadable, and rejects if the write fails. */
  async #merge({ copy, files }: FileMerge): Promise<void> {
    const bytes = await this.#read({ copy, files }).catch((error: Error) => void (this.#problem ??= error.message))
    if (bytes === undefined) return
    const merged: DataFile = {
      ...describeDataFile(this.#context, bytes, { isStable: true, compactedOffset: lowestCompactedOffset(files) }),
      mergeLevel: (files[0].mergeLevel ?? 0) + 1,
    }
    const name = dataFileName(copy, merged)
    this.#writtenNames.push(name)
    await this.#context.files.put(name, bytes)
    for (const file of files) this.#replacements.set(file, file === files[0] ? [merged] : [])
  }

  async #read({ copy, files }: FileMerge): Promise<Uint8Array> {
    const parts: Uint8Array[] = []
    await forEachConcurrently([...files.entries()], async ([i, file]) => {
      this.#readFiles++
      this.#readBytes += file.bytes
      const bytes = await readDataFile(this.#context, copy, file)
      if (typeof bytes === 'string') throw new BackupError(`${bytes}. Run naru backup verify`, 'damaged')
      parts[i] = bytes
    })
    return concatBytes(parts)
  }
}
