// The progress bar of the commands that copy a backup.

import type { TransferObserver } from '../../../core/services/backup/index.ts'
import { formatBytes, formatTransferRate, ProgressDisplay } from '../output.ts'

const BAR_CHARS = 24
/**
 * Number of bytes to transfer between two forced garbage collections. Without them, the runtime would let hundreds of
 * megabytes of buffers accumulate.
 */
const COLLECTION_INTERVAL_BYTES = 64 * 1024 * 1024

export class TransferProgress implements TransferObserver {
  readonly #label: string
  readonly #display = new ProgressDisplay()
  readonly #startedAtMs = performance.now()
  readonly #totalBytes: number
  #doneBytes = 0
  #transferredBytes = 0
  #collectedAtBytes = 0

  constructor(label: string, totalBytes: number) {
    this.#label = label
    this.#totalBytes = totalBytes
  }

  skip(bytes: number): void {
    this.#doneBytes += bytes
  }

  add(bytes: number): void {
    this.#doneBytes += bytes
    this.#transferredBytes += bytes
    if (this.#transferredBytes - this.#collectedAtBytes >= COLLECTION_INTERVAL_BYTES) {
      this.#collectedAtBytes = this.#transferredBytes
      Bun.gc(true)
    }
    this.#display.show(() => {
      // The total size is only an estimate when taking a backup, so the bytes already done can exceed it.
      const totalBytes = Math.max(this.#totalBytes, this.#doneBytes, 1)
      const bar = '#'.repeat(Math.floor((BAR_CHARS * this.#doneBytes) / totalBytes)).padEnd(BAR_CHARS, '.')
      const bytesPerS = (1_000 * this.#transferredBytes) / (performance.now() - this.#startedAtMs)
      const amount = `${formatBytes(this.#doneBytes)} of ${formatBytes(totalBytes)}`
      return `${this.#label} [${bar}] ${amount}, ${formatTransferRate(bytesPerS, totalBytes - this.#doneBytes)}`
    })
  }

  end(): void {
    this.#display.end()
  }
}
