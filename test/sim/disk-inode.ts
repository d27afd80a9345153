// A file on the simulated disk: its page cache contents, its durable contents, and the unsynced operations between
// them.

import type { PowerLossPolicy } from './disk-outcome.ts'

const SECTOR_BYTES = 512

type FileOperation = { kind: 'write'; position: number; bytes: Uint8Array } | { kind: 'truncate'; size: number }

/** File contents with a logical size. Truncated bytes remain in the buffer, as they do on a real device. */
class FileContent {
  bytes = new Uint8Array(0)
  size = 0

  write(bytes: Uint8Array, position: number): void {
    this.#reach(position + bytes.length)
    if (position > this.size) this.bytes.fill(0, this.size, position)
    this.bytes.set(bytes, position)
    this.size = Math.max(this.size, position + bytes.length)
  }

  truncate(size: number): void {
    this.grow(size, 'zeros')
    this.size = size
  }

  grow(size: number, over: 'zeros' | 'stale'): void {
    if (size <= this.size) return
    this.#reach(size)
    if (over === 'zeros') this.bytes.fill(0, this.size, size)
    this.size = size
  }

  copy(): FileContent {
    const copy = new FileContent()
    copy.bytes = this.bytes.slice()
    copy.size = this.size
    return copy
  }

  #reach(size: number): void {
    if (size <= this.bytes.length) return
    const wider = new Uint8Array(Math.max(1024, size, this.bytes.length * 2))
    wider.set(this.bytes)
    this.bytes = wider
  }
}

export class SimInode {
  cache = new FileContent()
  durable = new FileContent()
  unsynced: FileOperation[] = []
  /** The byte range in which reads fail with an I/O error. */
  refused = { from: Number.POSITIVE_INFINITY, end: Number.POSITIVE_INFINITY }

  do(operation: FileOperation): void {
    apply(this.cache, operation)
    this.unsynced.push(operation)
  }

  synced(operations: ReadonlySet<FileOperation>): void {
    // An overlapping sync may have persisted some of the operations, and repeating them would undo later ones.
    for (const operation of this.unsynced) if (operations.has(operation)) apply(this.durable, operation)
    this.unsynced = this.unsynced.filter((operation) => !operations.has(operation))
  }

  /** Replaces both the cached and the durable contents. */
  replace(bytes: Uint8Array): void {
    this.unsynced = []
    this.durable = new FileContent()
    this.durable.write(bytes, 0)
    this.cache = this.durable.copy()
  }

  losePower(outcome: PowerLossPolicy): void {
    for (const operation of this.unsynced) applyAfterPowerLoss(this.durable, operation, outcome)
    this.unsynced = []
    this.cache = this.durable.copy()
  }

  copy(): SimInode {
    const copy = new SimInode()
    copy.cache = this.cache.copy()
    copy.durable = this.durable.copy()
    copy.unsynced = [...this.unsynced]
    copy.refused = this.refused
    return copy
  }
}

function apply(content: FileContent, operation: FileOperation): void {
  if (operation.kind === 'write') content.write(operation.bytes, operation.position)
  else content.truncate(operation.size)
}

function applyAfterPowerLoss(content: FileContent, operation: FileOperation, outcome: PowerLossPolicy): void {
  if (operation.kind === 'truncate') {
    if (outcome.truncate() === 'kept') content.truncate(operation.size)
    return
  }
  const { bytes, position } = operation
  const fate = outcome.write()
  if (fate === 'kept') return content.write(bytes, position)
  if (fate === 'torn') {
    for (let at = 0; at < bytes.length;) {
      const sectorEnd = Math.min(bytes.length, at + SECTOR_BYTES - ((position + at) % SECTOR_BYTES))
      if (outcome.sector() === 'kept') content.write(bytes.subarray(at, sectorEnd), position + at)
      at = sectorEnd
    }
  }
  const growth = outcome.growth()
  if (growth !== 'none') content.grow(position + bytes.length, growth)
}
