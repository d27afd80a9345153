// Paths that the API reserves but does not implement yet. They get their own error, because a 404 would imply that the
// resource does not exist.

const UNIMPLEMENTED_PATHS: readonly RegExp[] = [/^\/v1\/(?:reassignments|brokers)(?:\/|$)/]

export function isUnimplementedPath(path: string): boolean {
  return UNIMPLEMENTED_PATHS.some((pattern) => pattern.test(path))
}
