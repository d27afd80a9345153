// Checks that a cursor contains the leader epoch of the last record read. With any other epoch, the broker would
// conclude that the log has diverged and reject the cursor.

import { lastReadEpoch, type FetchPosition } from '../../../src/core/data/contracts/index.ts'
import type { FetchSession, FetchedBatches } from '../../../src/core/data/fetch/index.ts'
import { batchBytesOf, leaderEpochOf } from '../../../src/core/storage/record/index.ts'
import { assertGuarantee } from './ledger.ts'

export class CursorEpochChecker {
  readonly #read = new Map<FetchPosition, { readonly offset: number; readonly epoch: number }>()

  /** Advances the position past the slice and records the leader epoch of its last batch. */
  advance({ position, bytes, nextOffset }: FetchedBatches): void {
    let epoch = -1
    for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) epoch = leaderEpochOf(bytes, at)
    position.offset = nextOffset
    this.#read.set(position, { offset: nextOffset, epoch })
  }

  /**
   * Asserts that each position of the session still reports the recorded epoch, even if the leader has changed since
   * the read.
   */
  look(session: FetchSession): void {
    for (const position of session.positions) {
      const read = this.#read.get(position)
      const { reader: place, offset } = position
      if (read?.offset !== offset || !place.isPositioned || offset <= place.startOffset) continue
      const epoch = lastReadEpoch(position)
      const where = `${position.topic.name}/${place.partition}`
      assertGuarantee(
        epoch === read.epoch,
        `the cursor has epoch ${epoch} for ${where} at offset ${offset}, but the record that was read has epoch ${read.epoch}`,
      )
    }
  }
}
