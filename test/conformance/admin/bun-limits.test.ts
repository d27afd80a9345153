// Valid HTTP/1.1 requests that Bun's parser mishandles before the broker sees them. The manual lists them under its
// limits. Each test asserts the correct behaviour and is expected to fail. If one passes, a newer Bun has fixed the
// problem, and both the test and the manual's entry can be removed.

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

    test.failing('accepts a chunked body that ends with trailers', async () => {
      const bytes = post(uniqueTopicName(), 'Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\nX-Trailer: y\r\n\r\n')
      expect(await answersTo(bytes, 1)).toEqual(['200'])
    })

    test.failing('ignores an empty line after a request body', async () => {
      expect(await answersTo(post(uniqueTopicName(), 'Content-Length: 3\r\n\r\nabc\r\n'), 1)).toEqual(['200'])
    })

    test.failing('responds to pipelined POST requests in order', async () => {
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
