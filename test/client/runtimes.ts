/**
 * The runtimes that the client is tested on: the system's Bun and Node, plus each Node executable in the
 * colon-separated `NARU_NODES`, which `scripts/nightly` sets.
 */
export const CLIENT_RUNTIMES = [
  'bun',
  'node',
  ...(process.env['NARU_NODES'] ?? '').split(':').filter((path) => path !== ''),
]
