// A map keyed by file or folder path. It can find all entries below a folder without scanning the other entries. This
// matters because a broker has thousands of files and deletes them frequently.

export class PathMap<Value> extends Map<string, Value> {
  /**
   * Maps each ancestor folder of an entry to its direct children. A child is listed if it is an entry or contains one.
   */
  readonly #children = new Map<string, Set<string>>()

  override set(path: string, value: Value): this {
    if (!this.has(path)) this.#link(path)
    return super.set(path, value)
  }

  override delete(path: string): boolean {
    const existed = super.delete(path)
    if (existed) this.#unlink(path)
    return existed
  }

  override clear(): void {
    super.clear()
    this.#children.clear()
  }

  /** Returns the paths of all entries at or below `path`. */
  below(path: string): string[] {
    const found = this.has(path) ? [path] : []
    for (const inner of this.#children.get(path) ?? []) found.push(...this.below(inner))
    return found
  }

  #link(path: string): void {
    for (let at = path; at !== ''; at = folderOf(at)) {
      const siblings = this.#children.getOrInsertComputed(folderOf(at), () => new Set())
      if (siblings.has(at)) return
      siblings.add(at)
    }
  }

  #unlink(path: string): void {
    for (let at = path; at !== '' && !this.has(at) && !this.#children.has(at); at = folderOf(at)) {
      const folder = folderOf(at)
      const siblings = this.#children.get(folder)!
      siblings.delete(at)
      if (siblings.size === 0) this.#children.delete(folder)
    }
  }
}

export function folderOf(path: string): string {
  return path.slice(0, Math.max(path.lastIndexOf('/'), 0))
}
