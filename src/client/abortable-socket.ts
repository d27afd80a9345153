// Opens a WebSocket that can be ended without the closing handshake. A hung broker would never complete that handshake,
// and the connection would keep the process alive.

import { findBuiltinModule } from './host.ts'
import { generateRandomId } from './random-name.ts'

export interface AbortableSocket {
  readonly socket: WebSocket
  abort(): void
}

interface Connection {
  /** Bun publishes a stand-in without this method. */
  destroy?(): void
}

interface NewConnection {
  readonly encrypted?: boolean
  ref(): void
  unref(): void
  once(event: 'secureConnect', listener: () => void): void
}

type SentHeadersListener = (message: { headers: string; socket: Connection }) => void
type DiagnosticsChannels = Record<
  'subscribe' | 'unsubscribe',
  (name: string, listener: (message: never) => void) => unknown
>

/** Node.js publishes each request here, with its connection. Its WebSocket has no other way to reach that connection. */
const SENT_HEADERS_CHANNEL = 'undici:client:sendHeaders'
/** Node.js publishes each connection here before it connects. */
const NEW_CONNECTION_CHANNEL = 'net.client.socket'

export function openAbortableSocket(url: string, protocols: readonly string[]): AbortableSocket {
  // The broker ignores this subprotocol, which identifies the request.
  const mark = `connection.${generateRandomId()}`
  const channels = findBuiltinModule<DiagnosticsChannels>('node:diagnostics_channel')
  let connection: Connection | undefined
  const onRequest: SentHeadersListener = (request) => {
    if (request.headers.includes(mark)) connection = request.socket
  }
  const unsubscribe = (): unknown => channels?.unsubscribe(SENT_HEADERS_CHANNEL, onRequest)
  channels?.subscribe(SENT_HEADERS_CHANNEL, onRequest)
  channels?.subscribe(NEW_CONNECTION_CHANNEL, unrefDuringHandshake)
  let socket: WebSocket & { terminate?: () => void }
  try {
    socket = new WebSocket(url, [...protocols, mark])
  } finally {
    channels?.unsubscribe(NEW_CONNECTION_CHANNEL, unrefDuringHandshake)
  }
  // After a refusal, the connection may serve other requests.
  let hasOpened = false
  socket.addEventListener('open', () => {
    hasOpened = true
    unsubscribe()
  })
  return {
    socket,
    abort() {
      unsubscribe()
      socket.close()
      socket.terminate?.()
      if (hasOpened) connection?.destroy?.()
    },
  }
}

/** Closing a WebSocket does not end its TLS handshake. Other requests may wait for that, so `abort` must not end it either. */
function unrefDuringHandshake({ socket }: { socket: NewConnection }): void {
  if (socket.encrypted !== true) return
  socket.unref()
  socket.once('secureConnect', () => socket.ref())
}
