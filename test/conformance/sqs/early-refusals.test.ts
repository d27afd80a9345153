// The errors with which the server rejects an SQS request before it reaches the SQS API.

import { describe, expect, test } from 'bun:test'
import { resolveConfig } from '../../../src/edge/config.ts'
import { startHttpServer } from '../../../src/edge/server/index.ts'
import { Problem } from '../../../src/edge/wire/index.ts'
import { forEachTarget } from '../target.ts'

const PROTOCOLS = ['JSON', 'Query']
const GUARDS = [
  [{ host: 'other.example' }, '--hosts'],
  [{ origin: 'https://other.example' }, '--allow-origins'],
] as const

function requestOf(protocol: string, action: string, more: object = {}): RequestInit {
  return protocol === 'JSON'
    ? { method: 'POST', headers: { 'x-amz-target': `AmazonSQS.${action}`, ...more }, body: '{}' }
    : {
        method: 'POST',
        headers: { 'content-type': 'application/x-www-form-urlencoded', ...more },
        body: `Action=${action}`,
      }
}

async function expectError(protocol: string, response: Response, code: string, remedy: string): Promise<void> {
  expect(response.headers.get('x-amzn-query-error')).toStartWith(`${code};`)
  const text = await response.text()
  expect(protocol === 'JSON' ? JSON.parse(text).message : /<Message>(.*)<\/Message>/.exec(text)?.[1]).toContain(remedy)
}

forEachTarget((target) => {
  test.each(PROTOCOLS)(
    'a forbidden host or origin gets an error with its remedy in the %s protocol',
    async (protocol) => {
      for (const [headers, remedy] of GUARDS)
        await expectError(
          protocol,
          await target().fetch('/', requestOf(protocol, 'ReceiveMessage', headers)),
          'AccessDenied',
          remedy,
        )
    },
  )
})

describe.each([
  ['is starting', null],
  ['has too many connections', new Problem('busy', 'The broker has too many connections.')],
])('a broker that %s', (state, refusal) => {
  test.each(PROTOCOLS)('returns no messages, and rejects other requests in the %s protocol', async (protocol) => {
    const resolved = resolveConfig({ port: '0' }, {}, {})
    if (resolved.kind === 'invalid') throw new Error(resolved.problems.join('\n'))
    const server = startHttpServer(resolved.config, {
      websocket: { message() {} },
      peerPath: '/v1/peer',
      upgradePeer: () => null,
      checkConnection: () => refusal,
      certificates: null,
      preferNewest: () => {},
    })
    const send = (action: string, headers?: object) => fetch(server.url, requestOf(protocol, action, headers))
    try {
      const received = await send('ReceiveMessage')
      expect(received.status).toBe(200)
      expect(await received.text()).toContain(
        protocol === 'JSON' ? '{}' : '<ReceiveMessageResult></ReceiveMessageResult>',
      )
      await expectError(protocol, await send('SendMessage'), 'ServiceUnavailable', state)
      for (const [headers, remedy] of GUARDS)
        await expectError(protocol, await send('ReceiveMessage', headers), 'AccessDenied', remedy)
    } finally {
      server.listeners.close()
    }
  })
})
