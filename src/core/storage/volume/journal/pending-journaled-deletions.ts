// Tracks deleted files that still have journal entries. They are grouped by folder, because syncing the folder makes a
// deletion durable. The files keep their disk space until the deletion is journaled, because a replay after a crash may
// need them.

export class PendingJournaledDeletions {
  readonly #byFolder = new Map<string, Set<string>>()

  get isEmpty(): boolean {
    return this.#byFolder.size === 0
  }

  get folders(): string[] {
    return [...this.#byFolder.keys()]
  }

  has(folder: string): boolean {
    return this.#byFolder.has(folder)
  }

  in(folder: string): string[] {
    return [...(this.#byFolder.get(folder) ?? [])]
  }

  add(folder: string, paths: Iterable<string>): void {
    const removed = this.#byFolder.getOrInsertComputed(folder, () => new Set())
    for (const path of paths) removed.add(path)
  }

  drop(folder: string, paths: Iterable<string>): void {
    const removed = this.#byFolder.get(folder)
    if (removed === undefined) return
    for (const path of paths) removed.delete(path)
    if (removed.size === 0) this.#byFolder.delete(folder)
  }

  /** Drops the paths that no longer have journal entries. */
  retain(hasJournalEntries: (path: string) => boolean): void {
    for (const folder of this.folders)
      this.drop(
        folder,
        this.in(folder).filter((path) => !hasJournalEntries(path)),
      )
  }
}
