// Bun's WebSocket server settings for client connections.

import { limits } from '../../../core/base/index.ts'

/**
 * Maximum bytes that Bun buffers for one socket, enough for a chunk and pending responses. Exceeding it closes the
 * socket.
 */
const BUFFER_BYTES_MAX = 4 * limits.SOCKET_FRAME_BYTES_MAX

/**
 * Returns the WebSocket settings. A socket is closed if it receives no data or pong for `idleS` seconds. Bun requires
 * `idleS` to be at least 8.
 */
export function createWebSocketSettings(idleS: number) {
  return {
    maxPayloadLength: limits.SOCKET_FRAME_BYTES_MAX,
    backpressureLimit: BUFFER_BYTES_MAX,
    closeOnBackpressureLimit: true,
    idleTimeout: idleS,
    sendPings: true,
    perMessageDeflate: false,
  } as const
}
