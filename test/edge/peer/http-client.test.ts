import { expect, test } from 'bun:test'
import { PeerHttpClient } from '../../../src/edge/peer/requests/http-client.ts'
import { systemResolver } from '../../../src/edge/peer/resolver.ts'

test.each(['POST', 'PATCH', 'PUT', 'DELETE'])(
  'a %s request is not reported as a refused connection if the broker stops after receiving it',
  async (method) => {
    const listener: Bun.TCPSocketListener = Bun.listen({
      hostname: '127.0.0.1',
      port: 0,
      socket: {
        data(socket, bytes) {
          if (bytes.toString().startsWith('GET')) socket.write('HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok')
          else listener.stop(true)
        },
      },
    })
    const client = new PeerHttpClient(systemResolver)
    const url = new URL(`http://127.0.0.1:${listener.port}`)
    // The first request leaves a connection in the pool, which the second one reuses.
    expect(await (await client.fetch(url, {})).text()).toBe('ok')
    const error = await client.fetch(url, { method, body: 'x' }).catch((failure: unknown) => failure)
    expect(error).toBeInstanceOf(Error)
    expect(error).not.toHaveProperty('code', 'ECONNREFUSED')
  },
)
