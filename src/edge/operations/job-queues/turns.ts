// Serializes the requests of one broker that first look something up and then act on it. All requests for a queue run
// at its coordinator, so they meet here.

import type { Broker } from '../broker.ts'

/** The end of the latest turn for each name. */
const TURNS = new WeakMap<Broker, Map<string, Promise<void>>>()

/** Resolves once every earlier turn that has one of these names has been disposed. */
export async function takeTurn(broker: Broker, names: readonly string[]): Promise<Disposable> {
  const turns = TURNS.getOrInsertComputed(broker, () => new Map())
  const earlier = new Set(names.flatMap((name) => turns.get(name) ?? []))
  const { promise, resolve } = Promise.withResolvers<void>()
  for (const name of names) turns.set(name, promise)
  await Promise.all(earlier)
  return {
    [Symbol.dispose]() {
      for (const name of names) if (turns.get(name) === promise) turns.delete(name)
      resolve()
    },
  }
}
