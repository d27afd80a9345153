// Replaces a group of adjacent segments with their compacted segment. The new file has three successive names, so that
// recovery can determine how far a swap progressed:
//
//   <base>.compacting   being written         Recovery deletes it.
//   <base>-<end>.swap   complete and durable  Recovery deletes the .log files in its range and finishes the swap.
//                                             If it is corrupt and the old files all exist, it is deleted instead.
//   <base>.log          a regular segment
//
// A rename never overwrites a file: the old files are durably deleted before the new one takes their name.

import { type Codec, type Disk, DiskError } from '../../../foundation/ports/index.ts'
import type { GroupCommit } from '../../volume/index.ts'
import { walkBatches } from '../batch-walk.ts'
import { type Segment, segmentPathPrefix } from '../segment.ts'

const COMPACTING = /^\d{20}\.compacting$/
const SWAP = /^(\d{20})-(\d{20})\.swap$/
const SEGMENT_FILE = /^(\d{20})\.(?:log|index)$/

interface SwapContext {
  readonly disk: Disk
  readonly commits: GroupCommit
}

export function compactionTempFilePath(folder: string, base: number): string {
  return `${segmentPathPrefix(folder, base)}.compacting`
}

/**
 * Replaces the segments in `group`, which end at the offset `end`, with the segment `fresh`. `fresh` must be written
 * and synced. The recovery checkpoint must not point into `group`, and neither must any older checkpoint that could
 * survive a crash. `switchReaders` is called when readers should start using `fresh`.
 */
export async function swapSegments(
  folder: string,
  group: readonly Segment[],
  end: number,
  fresh: Segment,
  { disk, commits }: SwapContext,
  switchReaders: () => void,
): Promise<void> {
  const stem = segmentPathPrefix(folder, fresh.base)
  const swap = `${stem}-${String(end).padStart(20, '0')}.swap`
  disk.rename(fresh.path, swap)
  fresh.setPath(swap)
  await commits.syncNow([], [folder])
  switchReaders()
  for (const segment of group) segment.remove()
  await commits.syncNow([], [folder])
  disk.rename(swap, `${stem}.log`)
  fresh.setPath(`${stem}.log`)
  fresh.index.persist()
  await commits.syncNow([], [folder])
}

/**
 * Completes or discards swaps that a crash interrupted. `names` lists the files in the folder. Returns false if no swap
 * was interrupted.
 */
export async function finishInterruptedSwaps(
  folder: string,
  names: readonly string[],
  { disk, codec, commits }: SwapContext & { readonly codec: Codec },
): Promise<boolean> {
  const swaps = names.filter((name) => SWAP.test(name))
  const unfinished = names.filter((name) => COMPACTING.test(name))
  for (const name of unfinished) disk.remove(`${folder}/${name}`)
  for (const swap of swaps) {
    const [, base, end] = SWAP.exec(swap)!
    // The old segments are deleted in order, so all of them exist if the first one does.
    const oldSegmentsExist = names.includes(`${base}.log`)
    if (oldSegmentsExist && !(await isSwapFileIntact(`${folder}/${swap}`, Number(base), Number(end), disk, codec))) {
      disk.remove(`${folder}/${swap}`)
      continue
    }
    for (const name of names) {
      const within = SEGMENT_FILE.exec(name)?.[1]
      if (within !== undefined && within >= base && within < end) disk.remove(`${folder}/${name}`)
    }
    await commits.syncNow([], [folder])
    disk.rename(`${folder}/${swap}`, `${folder}/${base}.log`)
  }
  if (swaps.length > 0) await commits.syncNow([], [folder])
  return swaps.length + unfinished.length > 0
}

async function isSwapFileIntact(path: string, base: number, end: number, disk: Disk, codec: Codec): Promise<boolean> {
  const file = disk.open(path, 'read')
  try {
    const reached = await walkBatches(file, { position: 0, offset: base, epoch: 0 }, file.size(), codec, () => {})
    return reached.fault === null && reached.offset === end
  } catch (error) {
    if (error instanceof DiskError) return false
    throw error
  } finally {
    file.close()
  }
}
