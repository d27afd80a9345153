// A fake partition replica for testing a coordinator in isolation.

import { recordCountOf } from '../../src/core/storage/record/index.ts'

/** A partition that commits every append immediately while `hasFollowers` is true. */
export class FakeReplica {
  hasFollowers = true
  /** If true, appends fail with `not-enough-replicas`. */
  isRefusing = false
  readonly partition = 3
  readonly startOffset = 0
  readonly damage = null
  isRemoved = false
  endOffset = 0
  highWatermark = 0
  onMove: (() => void) | null = null
  scan: () => Promise<void> = () => Promise.reject(new Error('there is nothing to read'))

  append(
    batch: Uint8Array,
  ): { kind: 'appended'; baseOffset: number; lastOffset: number } | { kind: 'not-enough-replicas' } {
    if (this.isRefusing) return { kind: 'not-enough-replicas' }
    const baseOffset = this.endOffset
    this.endOffset += recordCountOf(batch, 0)
    queueMicrotask(() => {
      if (this.hasFollowers) this.highWatermark = this.endOffset
      this.onMove?.()
    })
    return { kind: 'appended', baseOffset, lastOffset: this.endOffset - 1 }
  }
}
