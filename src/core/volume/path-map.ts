// Values by the path of a file or folder. Those at and below a path are found without a look at any other: a broker removes files all the
// time, and has thousands.

export class PathMap<Value> extends Map<string, Value> {
  /** Of each folder on the way to an entry: what lies in it on such a way. */
  readonly #inside = new Map<string, Set<string>>()

  override set(path: string, value: Value): this {
    if (!this.has(path)) this.#link(path)
    return super.set(path, value)
  }

  override delete(path: string): boolean {
    const wasThere = super.delete(path)
    if (wasThere) this.#unlink(path)
    return wasThere
  }

  override clear(): void {
    super.clear()
    this.#inside.clear()
  }

  /** The paths of the entries at `path`, and of all below the folder that it names. */
  below(path: string): string[] {
    const found = this.has(path) ? [path] : []
    for (const inner of this.#inside.get(path) ?? []) found.push(...this.below(inner))
    return found
  }

  #link(path: string): void {
    for (let at = path; at !== ''; at = folderOf(at)) {
      const beside = this.#inside.getOrInsertComputed(folderOf(at), () => new Set())
      if (beside.has(at)) return
      beside.add(at)
    }
  }

  #unlink(path: string): void {
    for (let at = path; at !== '' && !this.has(at) && !this.#inside.has(at); at = folderOf(at)) {
      const folder = folderOf(at)
      const beside = this.#inside.get(folder)!
      beside.delete(at)
      if (beside.size === 0) this.#inside.delete(folder)
    }
  }
}

export function folderOf(path: string): string {
  return path.slice(0, Math.max(path.lastIndexOf('/'), 0))
}
