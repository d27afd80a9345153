// Lets requests take turns at parsing. A large buffered body is parsed in one step, and an upload in many. Without
// turns, each iteration of the event loop would take the sum of one step of every request.

/** Smaller buffered bodies never wait. */
export const PARSE_TURN_BYTES_MIN = 256 * 1024

let lastTurn = Promise.resolve()

/**
 * Resolves one iteration of the event loop after the previous turn. A turn depends only on the event loop and is never
 * released, so a request that fails or stalls cannot block the others.
 */
export function waitForParseTurn(): Promise<void> {
  return (lastTurn = lastTurn.then(() => new Promise<void>((resolve) => setImmediate(resolve))))
}
