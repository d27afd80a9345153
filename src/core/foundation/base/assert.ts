// Assertions. A broken invariant stops the broker, because continuing could acknowledge data that is not stored.
// Expected errors are returned as values instead. Messages are constants or closures, because building a template
// string on a hot path costs more than the check.

export class InvariantViolationError extends Error {}

export function assert(condition: boolean, message: string | (() => string)): asserts condition {
  if (!condition) throw new InvariantViolationError(typeof message === 'string' ? message : message())
}

/** Marks the default case of an exhaustive `switch`, so that a missing case is a compile error. */
export function unreachable(value: never): never {
  throw new InvariantViolationError(`unreachable: ${JSON.stringify(value)}`)
}
