// Sends the writes to one name one after another, because a retried write could otherwise overwrite a later one.

export class WriteSequencer {
  /** For each name with a pending write, a promise that resolves when its last write has succeeded or failed. */
  readonly #tails = new Map<string, Promise<void>>()

  /** Starts `write` when all earlier writes that share one of its names have ended. */
  run<Result>(names: readonly string[], write: () => Promise<Result>): Promise<Result> {
    const earlier = names.flatMap((name) => this.#tails.get(name) ?? [])
    const result = earlier.length === 0 ? write() : Promise.all(earlier).then(write)
    const release = (): void => {
      for (const name of names) if (this.#tails.get(name) === tail) this.#tails.delete(name)
    }
    const tail = result.then(release, release)
    for (const name of names) this.#tails.set(name, tail)
    return result
  }
}
