// Keeps garbage from accumulating under a light load. Bun treats a process that allocates little as idle, and may then
// not collect for up to 30 seconds. The heap grows during each such gap, and the few objects that survive keep its new
// blocks in use, so resident memory would rise step by step although nothing leaks.

const CHECK_INTERVAL_MS = 2_000

/**
 * Returns a function that calls `collect` if no collection has run since the function's previous call. A busy broker
 * collects often by itself, and so gets no additional pauses.
 */
export function createCollectionCheck(collect: () => void): () => void {
  let witness = new WeakRef({})
  return () => {
    if (witness.deref() !== undefined) collect()
    witness = new WeakRef({})
  }
}

export function startRegularCollections(): void {
  setInterval(
    createCollectionCheck(() => Bun.gc(false)),
    CHECK_INTERVAL_MS,
  ).unref()
}
