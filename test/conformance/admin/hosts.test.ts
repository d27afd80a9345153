// Tests validation of the Host and Origin headers. The broker rejects a host name that another site could own before it
// processes the request, however the request arrives.

import { expect, test } from 'bun:test'
import { sendRequest, expectProblem, uniqueTopicName, sendGet, sendPost, fetchRecords } from '../client.ts'
import { RawSocket, parseResponseStatus } from '../raw-socket.ts'
import { forEachTarget } from '../target.ts'

/** Host names that no other site can own, or that are configured for the broker. */
const ALLOWED_HOSTS = [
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
const FOREIGN_HOSTS = [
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
const MALFORMED_HOSTS = [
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

  test('accepts a Host that is localhost, an IP address or a configured name', async () => {
    for (const host of ALLOWED_HOSTS) {
      const answer = await sendGet(target(), '/v1/topics', { host })
      expect([host, answer.status]).toEqual([host, 200])
    }
  })

  test('rejects reads and writes with a foreign Host with 403 forbidden-host', async () => {
    const topic = uniqueTopicName()
    await sendPost(target(), records(topic), 'mine')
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
    for (const host of FOREIGN_HOSTS) {
      for (const [method, path] of requests) {
        // A page served under that name sends these headers, because its browser treats the request as same-origin.
        const answer = await sendRequest(target(), method, path, { headers: { host, origin: `http://${host}` } })
        expectProblem(answer, 403, 'forbidden-host')
        expect(answer.json['detail']).toContain('--hosts')
        expect(answer.headers.get('access-control-allow-origin')).toBeNull()
      }
    }
    expect(await fetchRecords(target(), records(topic))).toHaveLength(1)
  })

  test('rejects a malformed Host header with 400', async () => {
    for (const host of MALFORMED_HOSTS) {
      const answer = await sendGet(target(), '/v1/topics', { host })
      expect([host, answer.status, answer.json['code']]).toEqual([host, 400, 'malformed'])
    }
  })

  test('treats an Origin as same-origin only if scheme, host and port all match', async () => {
    const topic = uniqueTopicName()
    const host = 'localhost:7070'
    const own = await sendPost(target(), records(topic), 'x', { host, origin: 'http://localhost:7070' })
    expect([own.status, own.headers.get('access-control-allow-origin')]).toEqual([200, 'http://localhost:7070'])
    for (const origin of [
      'https://localhost:7070',
      'http://localhost:7071',
      'http://localhost',
      'http://127.0.0.1:7070',
    ]) {
      const answer = await sendPost(target(), records(topic), 'x', { host, origin })
      expectProblem(answer, 403, 'forbidden-origin')
    }
    expect(await fetchRecords(target(), records(topic))).toHaveLength(1)
  })
})

forEachTarget(
  (target) => {
    const headOf = async (text: string): Promise<number> => {
      const socket = await RawSocket.open(target().port)
      socket.send(text)
      const status = parseResponseStatus(await socket.until((received) => received.includes('\r\n\r\n')))
      socket.destroy()
      return status
    }

    test('accepts an HTTP/1.0 request without a Host, but not one with a foreign Host', async () => {
      expect(await headOf('GET /v1/topics HTTP/1.0\r\n\r\n')).toBe(200)
      expect(await headOf('GET /v1/topics HTTP/1.0\r\nHost: evil.example\r\n\r\n')).toBe(403)
    })

    test('validates the Host header of a request with an absolute-form target', async () => {
      expect(await headOf('GET http://localhost/v1/topics HTTP/1.1\r\nHost: localhost\r\n\r\n')).toBe(200)
      expect(await headOf('GET http://evil.example/v1/topics HTTP/1.1\r\nHost: evil.example\r\n\r\n')).toBe(403)
      expect(await headOf('GET http://localhost/v1/topics HTTP/1.1\r\nHost: evil.example\r\n\r\n')).toBe(403)
    })

    test('validates Host and Origin on WebSocket upgrade requests', async () => {
      const upgrade = (path: string, host: string): string =>
        `GET ${path} HTTP/1.1\r\nHost: ${host}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n` +
        `Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nOrigin: http://${host}\r\n\r\n`
      expect(await headOf(upgrade('/v1/ws', 'localhost'))).toBe(101)
      expect(await headOf(upgrade('/v1/ws', 'evil.example'))).toBe(403)
      expect(await headOf(upgrade('/v1/peer', 'evil.example'))).toBe(403)
      // Brokers send no Origin, so the peer endpoint rejects every request from a browser.
      expect(await headOf(upgrade('/v1/peer', 'localhost'))).toBe(403)
    })
  },
  { needsPort: true },
)
