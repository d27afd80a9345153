// Finds accepted connections in the kernel by their remote addresses, because Bun does not expose their descriptors.

import { type AcceptedSocketInspector, type ConnectionInput, inspectAcceptedSockets } from './accepted-sockets.ts'
import { readTextOrEmpty } from './memory-limit.ts'

const DESCRIPTORS_PER_TICK = 2_048

export interface RemoteAddress {
  readonly address: string
  readonly port: number
}

/** It is valid only until the turn of the event loop in which Bun closes the connection, because descriptors are reused. */
export interface KernelConnection {
  input(): ConnectionInput | null
  shutDown(): void
}

/**
 * Returns a function that finds connections to `port`. It gives null for one that has been closed, and for all of them on
 * platforms other than Linux.
 */
export function createConnectionFinder(
  port: number,
): (remotes: readonly RemoteAddress[]) => Promise<(KernelConnection | null)[]> {
  let inspector: AcceptedSocketInspector | null = null
  let tableSize = 0
  return async (remotes) => {
    const found = remotes.map((): KernelConnection | null => null)
    const sockets = (inspector ??= inspectAcceptedSockets(port))
    if (sockets === null) return found
    tableSize = Number(/^FDSize:\s*(\d+)/m.exec(readTextOrEmpty('/proc/self/status'))?.[1] ?? tableSize)
    const indexesByPort = Map.groupBy(remotes.keys(), (i) => remotes[i].port)
    for (let descriptor = 0, missing = remotes.length; descriptor < tableSize && missing > 0; descriptor++) {
      if (descriptor % DESCRIPTORS_PER_TICK === DESCRIPTORS_PER_TICK - 1)
        await new Promise((resolve) => setImmediate(resolve))
      const peerPort = sockets.peerPortOf(descriptor)
      const index = indexesByPort.get(peerPort)?.find((i) => remotes[i].address === sockets.peerAddressOf(descriptor))
      if (index === undefined) continue
      missing--
      found[index] = {
        input: () => sockets.inputOf(descriptor),
        shutDown() {
          if (sockets.peerPortOf(descriptor) === peerPort) sockets.shutDown(descriptor)
        },
      }
    }
    return found
  }
}
