// Sends the writes to one name one after another, because a retried write could otherwise overwrite a later one.

import { SharedTask } from './shared-task.ts'

export class WriteSequencer {
  /** The last write of each name that has a pending write. */
  readonly #tails = new Map<string, SharedTask>()

  /** Starts `write` when all earlier writes that share one of its names have ended. */
  run<Result>(names: readonly string[], write: () => Promise<Result>): Promise<Result> {
    const earlier = names.flatMap((name) => this.#tails.get(name) ?? [])
    const tail = new SharedTask(write, earlier)
    const release = (): void => {
      for (const name of names) if (this.#tails.get(name) === tail) this.#tails.delete(name)
    }
    tail.result.then(release, release)
    for (const name of names) this.#tails.set(name, tail)
    return tail.result
  }
}
