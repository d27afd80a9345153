import { expect, test } from 'bun:test'
import { connect } from 'node:net'
import { createConnectionFinder } from '../../../src/edge/host/index.ts'
import { waitUntil } from '../../support/broker-process.ts'
import { networkInterfaces } from 'node:os'

const HAS_IPV6 = Object.values(networkInterfaces()).some((all) => all?.some(({ address }) => address === '::1'))
const ADDRESSES = ['127.0.0.1', ...(HAS_IPV6 ? ['::1', '::ffff:127.0.0.1'] : [])]
const UPGRADE =
  'GET / HTTP/1.1\r\nhost: x\r\nconnection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n' +
  'sec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n'

test.if(process.platform === 'linux').each(ADDRESSES)(
  'counts the read and unread bytes of a WebSocket on %s',
  async (hostname) => {
    const opened = Promise.withResolvers<Bun.ServerWebSocket<Bun.SocketAddress>>()
    await using server = Bun.serve({
      hostname,
      port: 0,
      fetch: (request, own) => void own.upgrade(request, { data: own.requestIP(request)! }),
      websocket: { open: opened.resolve, message() {} },
    })
    const client = connect(server.port!, hostname)
      .on('error', () => {})
      .resume()
    client.write(UPGRADE)
    const raw = await opened.promise
    const [stranger, found] = await createConnectionFinder(server.port!)([
      { address: '127.0.0.9', port: raw.data.port },
      raw.data,
    ])
    expect(stranger).toBeNull()
    raw.pause()
    client.write(Buffer.from([0x81, 0x85, 0, 0, 0, 0, 65]))
    await waitUntil(() => found!.input()!.unreadBytes === 7)
    expect(found!.input()!.readBytes).toBe(UPGRADE.length)
    raw.resume()
    await waitUntil(() => found!.input()!.readBytes === UPGRADE.length + 7)
    found!.shutDown()
    await waitUntil(() => client.closed && raw.readyState === 3)
  },
)
