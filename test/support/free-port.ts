/**
 * Returns a port that was free at the time of the call. Use it for a process that cannot report which port it bound.
 */
export function findFreePort(): number {
  const listener = Bun.listen({ hostname: '127.0.0.1', port: 0, socket: { data() {} } })
  const { port } = listener
  listener.stop(true)
  return port
}
