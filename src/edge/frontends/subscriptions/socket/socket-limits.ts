// The buffer limits and close codes of client WebSockets.

export const SocketCloseCode = { badFrame: 4400, credential: 4401, fenced: 4409, restart: 1012, slow: 1013 } as const

/** A socket counts as drained if it buffers at most this many bytes. */
export const SOCKET_DRAINED_BYTES_MAX = 64 * 1024
/**
 * Maximum number of response bytes that may be buffered for a client. Above this limit, the broker stops reading from
 * the client's socket.
 */
export const UNREAD_RESPONSE_BYTES_MAX = 1024 * 1024
/**
 * Maximum number of buffered bytes that may stay ahead of a close frame while other clients wait for memory. It covers an
 * ordinary chunk. Bun keeps these bytes for as long as the client reads slowly, and a closing socket cannot be terminated.
 */
export const CLOSING_BYTES_MAX = 512 * 1024

/** How long a client that writes is still served after `drain`, because it may have sent operations before it knew. */
export const DRAIN_NOTICE_MS = 500
