// Which requests are for this broker at all, and which pages may make them: the Host a request names, the Origin it came from, and
// what a browser says of the site. A name that another site can own is refused before anything is done, however it arrives.

import { expect, test } from 'bun:test'
import { call, expectProblem, freshTopic, get, post, recordsOf } from '../client.ts'
import { RawSocket, statusOf } from '../raw-socket.ts'
import { forEachTarget } from '../target.ts'

/** Of names that no other site can own, or that the broker was told it has. */
const OURS = [
  'localhost',
  'LOCALHOST:7070',
  'localhost.',
  'console.localhost:1',
  '127.0.0.1',
  '127.1:7070',
  '192.168.0.7:80',
  '[::1]:7070',
  'naru.example',
  'NARU.example:443',
  'one.naru.example',
  'naru.default.svc',
]
const FOREIGN = [
  'evil.example:7070',
  'evil.example',
  'localhost.evil.example',
  '127.0.0.1.evil.example',
  'evil-localhost.example',
  'a.example',
  'xnaru.example',
  'xnaru.default',
  'naru.',
  '1.2.3.4.evil',
]
const MALFORMED = [
  'user@localhost',
  'localhost/x',
  '%6cocalhost',
  'localhost:port',
  '[::1',
  '1.2.3.400',
  'localhost, evil.example',
]

forEachTarget((target) => {
  const records = (topic: string): string => `/v1/topics/${topic}/records`

  test('a host of ours is answered', async () => {
    for (const host of OURS) {
      const answer = await get(target(), '/v1/topics', { host })
      expect([host, answer.status]).toEqual([host, 200])
    }
  })

  test('a name that another site can own reads nothing and changes nothing', async () => {
    const topic = freshTopic()
    await post(target(), records(topic), 'mine')
    const requests: [method: string, path: string][] = [
      ['GET', '/'],
      ['GET', records(topic)],
      ['GET', `${records(topic)}/stream`],
      ['GET', '/v1/ws'],
      ['GET', '/v1/peer'],
      ['POST', records(topic)],
      ['DELETE', `/v1/topics/${topic}`],
      ['OPTIONS', records(topic)],
    ]
    for (const host of FOREIGN) {
      for (const [method, path] of requests) {
        // What a page of that name sends: to its browser this is its own origin.
        const answer = await call(target(), method, path, { headers: { host, origin: `http://${host}` } })
        expectProblem(answer, 403, 'forbidden-host')
        expect(answer.json['detail']).toContain('--hosts')
        expect(answer.headers.get('access-control-allow-origin')).toBeNull()
      }
    }
    expect(await recordsOf(target(), records(topic))).toHaveLength(1)
  })

  test('what is no host is malformed', async () => {
    for (const host of MALFORMED) {
      const answer = await get(target(), '/v1/topics', { host })
      expect([host, answer.status, answer.json['code']]).toEqual([host, 400, 'malformed'])
    }
  })

  test('the own origin is of the same scheme, host and port', async () => {
    const topic = freshTopic()
    const host = 'localhost:7070'
    const own = await post(target(), records(topic), 'x', { host, origin: 'http://localhost:7070' })
    expect([own.status, own.headers.get('access-control-allow-origin')]).toEqual([200, 'http://localhost:7070'])
    for (const origin of [
      'https://localhost:7070',
      'http://localhost:7071',
      'http://localhost',
      'http://127.0.0.1:7070',
    ]) {
      const answer = await post(target(), records(topic), 'x', { host, origin })
      expectProblem(answer, 403, 'forbidden-origin')
    }
    expect(await recordsOf(target(), records(topic))).toHaveLength(1)
  })
})

forEachTarget(
  (target) => {
    const headOf = async (text: string): Promise<number> => {
      const socket = await RawSocket.open(target().port)
      socket.send(text)
      const status = statusOf(await socket.until((received) => received.includes('\r\n\r\n')))
      socket.vanish()
      return status
    }

    test('a request of HTTP/1.0 without a Host is answered', async () => {
      expect(await headOf('GET /v1/topics HTTP/1.0\r\n\r\n')).toBe(200)
      expect(await headOf('GET /v1/topics HTTP/1.0\r\nHost: evil.example\r\n\r\n')).toBe(403)
    })

    test('an absolute target counts by the Host that goes with it', async () => {
      expect(await headOf('GET http://localhost/v1/topics HTTP/1.1\r\nHost: localhost\r\n\r\n')).toBe(200)
      expect(await headOf('GET http://evil.example/v1/topics HTTP/1.1\r\nHost: evil.example\r\n\r\n')).toBe(403)
      expect(await headOf('GET http://localhost/v1/topics HTTP/1.1\r\nHost: evil.example\r\n\r\n')).toBe(403)
    })

    test('an upgrade to a socket asks the same', async () => {
      const upgrade = (path: string, host: string): string =>
        `GET ${path} HTTP/1.1\r\nHost: ${host}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n` +
        `Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nOrigin: http://${host}\r\n\r\n`
      expect(await headOf(upgrade('/v1/ws', 'localhost'))).toBe(101)
      expect(await headOf(upgrade('/v1/ws', 'evil.example'))).toBe(403)
      expect(await headOf(upgrade('/v1/peer', 'evil.example'))).toBe(403)
      // Brokers send no Origin, and pages have no business there.
      expect(await headOf(upgrade('/v1/peer', 'localhost'))).toBe(403)
    })
  },
  { needsPort: true },
)
