/**
 * Formats a count for a table. On a terminal, an estimate gets the prefix `~`. Output to a pipe stays numeric for
 * scripts, which can read `isEstimate` from `--json`.
 */
export function formatCount<Count extends number | null | undefined>(count: Count, isEstimate = false): Count | string {
  return isEstimate && typeof count === 'number' && process.stdout.isTTY ? `~${count}` : count
}
