// Paths that the API reserves but does not implement yet. They get their own error, because a 404 would imply that the
// resource does not exist.

const LATER: readonly RegExp[] = [/^\/v1\/(?:reassignments|brokers)(?:\/|$)/]

export function isLater(path: string): boolean {
  return LATER.some((pattern) => pattern.test(path))
}
