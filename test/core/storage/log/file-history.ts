// Models the bytes that a file may contain after a crash. A byte that was synced and not modified since must keep its
// value. Any other byte may be missing or have any value that was ever written at its position.

export class FileHistory {
  content: number[] = []
  isSynced = false
  readonly #ever: Set<number>[] = []
  /** The required value of each durable byte, indexed by position. */
  #firm: (number | undefined)[] = []
  #firmSize = 0
  /** Sequence number of the last write or truncation. */
  #changes = 0
  readonly #changedAt: number[] = []
  #cutAt = 0

  write(bytes: Uint8Array, position: number): void {
    this.#changes++
    while (this.content.length < position) this.#set(this.content.length, 0)
    for (const [i, byte] of bytes.entries()) this.#set(position + i, byte)
  }

  truncate(size: number): void {
    this.#cutAt = ++this.#changes
    this.content.length = Math.min(this.content.length, size)
    this.#firm.length = Math.min(this.#firm.length, size)
    this.#firmSize = Math.min(this.#firmSize, size)
  }

  /** Records the start of a sync. Call the returned function when the sync completes. */
  syncing(): () => void {
    const content = [...this.content]
    const changes = this.#changes
    return () => {
      this.isSynced = true
      const wasCut = this.#cutAt > changes
      const size = wasCut ? Math.min(content.length, this.#firmSize) : content.length
      for (let p = 0; p < size; p++) if ((this.#changedAt[p] ?? 0) <= changes) this.#firm[p] = content[p]
      this.#firmSize = wasCut ? this.#firmSize : content.length
    }
  }

  /**
   * Validates the file content found after a crash. Returns a description of the violation, or null if there is none.
   */
  faultOf(found: Uint8Array): string | null {
    if (found.length < this.#firmSize) return `${found.length} bytes, ${this.#firmSize} were durable`
    for (const [p, byte] of found.entries()) {
      const firm = p < this.#firmSize ? this.#firm[p] : undefined
      if (firm !== undefined && byte !== firm) return `byte ${p} is ${byte}, ${firm} was durable`
      if (byte !== 0 && !this.#ever[p]?.has(byte)) return `byte ${p} is ${byte}, which it never was`
    }
    return null
  }

  #set(position: number, byte: number): void {
    this.content[position] = byte
    ;(this.#ever[position] ??= new Set([0])).add(byte)
    this.#changedAt[position] = this.#changes
    this.#firm[position] = undefined
  }
}
