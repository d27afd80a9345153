// Unusual but valid HTTP/1.1 requests, which Bun parses before the broker sees them. Each test asserts the correct
// behaviour. The manual lists those that are expected to fail under its limits. If one of them passes, a newer Bun has
// fixed the problem, and the manual's entry can be removed.

import { connect } from 'node:net'
import { expect, test } from 'bun:test'
import { uniqueTopicName } from '../client.ts'
import { RawSocket } from '../raw-socket.ts'
import { forEachTarget } from '../target.ts'

const statusesOf = (received: string): string[] =>
  [...received.matchAll(/HTTP\/1\.1 (\d{3})/g)].map((match) => match[1])

forEachTarget(
  (target) => {
    const post = (topic: string, rest: string): string =>
      `POST /v1/topics/${topic}/records HTTP/1.1\r\nHost: localhost\r\n${rest}`

    async function answersTo(bytes: string, count: number): Promise<string[]> {
      const socket = await RawSocket.open(target().port)
      socket.send(bytes)
      const received = await socket.until((text) => statusesOf(text).length >= count)
      socket.destroy()
      return statusesOf(received)
    }

    test('accepts a chunked body that ends with trailers', async () => {
      const bytes = post(uniqueTopicName(), 'Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\nX-Trailer: y\r\n\r\n')
      expect(await answersTo(bytes, 1)).toEqual(['200'])
    })

    test.failing('ignores an empty line after a request body', async () => {
      const one = post(uniqueTopicName(), 'Content-Length: 3\r\n\r\nabc')
      expect(await answersTo(`${one}\r\n${one}`, 2)).toEqual(['200', '200'])
    })

    test('responds to pipelined POST requests in order', async () => {
      const topic = uniqueTopicName()
      const one = post(topic, 'Content-Length: 3\r\n\r\nabc')
      expect(await answersTo(one + one, 2)).toEqual(['200', '200'])
    })

    test.failing('responds to a client that half-closes the connection after its request', async () => {
      const received = await new Promise<string>((resolve) => {
        let text = ''
        const socket = connect({ port: target().port, host: '127.0.0.1', allowHalfOpen: true }, () => {
          socket.end(post(uniqueTopicName(), 'Content-Length: 3\r\n\r\nabc'))
        })
        socket.on('data', (chunk) => {
          text += chunk.toString('latin1')
        })
        socket.on('error', () => {})
        socket.on('close', () => resolve(text))
      })
      expect(statusesOf(received)).toEqual(['200'])
    })
  },
  { needsPort: true },
)
