// The minimum work needed to make request bodies durable before responding. All bodies that arrive during one sync are
// written together over previously written blocks and synced off the event loop. They have no offsets or checksums and
// cannot be read back.

import { fdatasync, fdatasyncSync, openSync, writeSync } from 'node:fs'

const FILE_BYTES = 16 << 20
const BLOCK_BYTES = 4096

export class SyncedFile {
  readonly #file: number
  #position = 0
  #bodies: Uint8Array[] = []
  #round = Promise.withResolvers<void>()
  #isBusy = false

  constructor(path: string) {
    this.#file = openSync(path, 'w')
    // Write one block at a time, so that the page cache uses small pages and a sync writes no more than necessary.
    const zeros = new Uint8Array(BLOCK_BYTES)
    for (let at = 0; at < FILE_BYTES; at += BLOCK_BYTES) writeSync(this.#file, zeros)
    fdatasyncSync(this.#file)
  }

  /** Writes the body and resolves when it is synced to disk. */
  keep(body: Uint8Array): Promise<void> {
    this.#bodies.push(body)
    if (!this.#isBusy) setImmediate(() => this.#sync())
    this.#isBusy = true
    return this.#round.promise
  }

  #sync(): void {
    const bytes = Buffer.concat(this.#bodies)
    const round = this.#round
    this.#bodies = []
    this.#round = Promise.withResolvers()
    if (this.#position + bytes.length > FILE_BYTES) this.#position = 0
    this.#position += writeSync(this.#file, bytes, 0, bytes.length, this.#position)
    fdatasync(this.#file, (error) => {
      if (error === null) round.resolve()
      else round.reject(error)
      this.#isBusy = this.#bodies.length > 0
      if (this.#isBusy) setImmediate(() => this.#sync())
    })
  }
}
