// Tests connections that are reset before the broker accepts them, which can happen after a process pause or under
// load.

import { expect, test } from 'bun:test'
import { connect } from 'node:net'
import { FailoverCluster } from '../../support/cluster.ts'

const SOCKET_COUNT = 20

/** Sends a WebSocket upgrade request and immediately resets the connection. */
function sendUpgradeAndReset(port: number, path: string, protocol: string): Promise<void> {
  const lines = [
    `GET ${path} HTTP/1.1`,
    `Host: localhost:${port}`,
    'Connection: Upgrade',
    'Upgrade: websocket',
    'Sec-WebSocket-Version: 13',
    'Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==',
    `Sec-WebSocket-Protocol: ${protocol}`,
  ]
  return new Promise((resolve, reject) => {
    const socket = connect(port, '127.0.0.1', () => {
      socket.write(`${lines.join('\r\n')}\r\n\r\n`, () => {
        socket.resetAndDestroy()
        resolve()
      })
    })
    socket.on('error', reject)
  })
}

test('the broker keeps running if a client resets its connection before the WebSocket upgrade completes', async () => {
  await FailoverCluster.run(1, async (cluster) => {
    const broker = cluster.broker(1)
    const { pid, port } = broker
    process.kill(pid, 'SIGSTOP')
    try {
      const asked = Array.from({ length: SOCKET_COUNT }, () => [
        sendUpgradeAndReset(port, '/v1/peer', 'naru.peer'),
        sendUpgradeAndReset(port, '/v1/ws', 'naru.v1.json'),
      ])
      await Promise.all(asked.flat())
    } finally {
      process.kill(pid, 'SIGCONT')
    }
    await broker.call('PUT', '/v1/topics/after', {})
    expect(broker.output).not.toContain('"event":"halt"')
  })
})
