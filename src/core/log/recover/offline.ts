// Builds the placeholder state for a log whose files cannot be opened: it is corrupt from offset 0. Such a log accepts
// no appends and does not modify the disk, so an operator finds the files unchanged. Its end offset is 1, because a log
// that ends at 0 would appear empty.

import type { Codec, Disk } from '../../ports/index.ts'
import { DurableMark } from '../durable-mark.ts'
import { Epochs } from '../epochs.ts'
import { emptyPoint } from '../log-point.ts'
import { SegmentSet } from '../segment-set.ts'
import { CutNote } from './cut-note.ts'
import type { Recovered } from './recovery.ts'

export function offline(folder: string, { disk, codec }: { disk: Disk; codec: Codec }, detail: string): Recovered {
  return {
    folder,
    mark: new DurableMark(disk, codec, folder),
    epochs: new Epochs(disk, codec, folder),
    segments: SegmentSet.empty,
    startOffset: 0,
    end: emptyPoint(1),
    damages: [{ offset: 0, nextReadableOffset: 1, path: folder, detail }],
    cutNote: new CutNote(disk, folder),
    isCountWrong: false,
  }
}
