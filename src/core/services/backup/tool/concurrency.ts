// Processes a few partitions or files at a time.

/** Number of partitions or files that are copied at the same time. Each needs memory for one data file. */
const CONCURRENCY = 4

/**
 * Runs `run` for a few items at a time. After an error, it starts no further items, and rejects once the running ones
 * have ended. `run` can end early by calling `throwIfFailed`.
 */
export async function forEachConcurrently<Item>(
  items: readonly Item[],
  run: (item: Item, throwIfFailed: () => void) => Promise<void>,
): Promise<void> {
  const errors: unknown[] = []
  const throwIfFailed = (): void => {
    if (errors.length > 0) throw errors[0]
  }
  let next = 0
  const work = async (): Promise<void> => {
    while (next < items.length && errors.length === 0) {
      await run(items[next++], throwIfFailed).catch((error: unknown) => void errors.push(error))
    }
  }
  await Promise.all(Array.from({ length: CONCURRENCY }, work))
  throwIfFailed()
}
