// Builds the placeholder state for a log whose files cannot be opened. The log is treated as corrupt from offset 0. It
// accepts no appends and does not modify the disk, so an operator finds the files unchanged. Its end offset is 1,
// because a log that ends at 0 would appear empty.

import type { Codec, Disk } from '../../../foundation/ports/index.ts'
import { RecoveryCheckpoint } from '../recovery-checkpoint.ts'
import { LeaderEpochCache } from '../epochs.ts'
import { emptyLogEndPosition } from '../log-point.ts'
import { SegmentSet } from '../segment-set.ts'
import { TruncationMarkerFile } from './truncation-marker-file.ts'
import type { RecoveredLogState } from './recovery.ts'

export function createOfflineLogState(
  folder: string,
  { disk, codec }: { disk: Disk; codec: Codec },
  detail: string,
): RecoveredLogState {
  return {
    folder,
    checkpoint: new RecoveryCheckpoint(disk, codec, folder),
    epochs: new LeaderEpochCache(disk, codec, folder),
    segments: SegmentSet.empty,
    startOffset: 0,
    end: emptyLogEndPosition(1),
    damages: [{ offset: 0, nextReadableOffset: 1, path: folder, detail }],
    truncationFlag: new TruncationMarkerFile(disk, folder),
    hasSegmentCountMismatch: false,
  }
}
