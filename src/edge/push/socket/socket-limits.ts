// The buffer limits and close codes of client WebSockets.

export const PushCloseCode = { badFrame: 4400, credential: 4401, fenced: 4409, restart: 1012, slow: 1013 } as const

/** A socket counts as drained if it buffers at most this many bytes. */
export const SOCKET_DRAINED_BYTES_MAX = 64 * 1024
/** Maximum bytes of unread responses that may be buffered before the broker stops reading from the socket. */
export const UNREAD_RESPONSE_BYTES_MAX = 1024 * 1024
