/**
 * Formats a count for a table. On a terminal, an estimate gets the prefix `~`. Output to a pipe has no prefix, so that
 * scripts can parse the number. Scripts can read `isEstimate` from the `--json` output.
 */
export function formatCount<Count extends number | null | undefined>(count: Count, isEstimate = false): Count | string {
  return isEstimate && typeof count === 'number' && process.stdout.isTTY ? `~${count}` : count
}
