// Tests connections to a broker whose host name moves to another IP address, as that of a restarted pod does.

import { expect, test } from 'bun:test'
import { PeerResolver } from '../../../src/edge/peer/resolver.ts'
import { testRequiring } from '../../support/requirements.ts'
import { waitForCondition, withPeerNodes } from './peer-rig.ts'

const NAME = 'naru-1.localhost'

testRequiring('127.0.0.2')('a broker connects to the new address of a peer whose old address no longer responds', () =>
  withPeerNodes(async (make) => {
    let addresses: string[] | null = null
    const resolver = new PeerResolver(async () => addresses ?? Promise.reject(new Error('ENOTFOUND')))
    const [one, two] = [make(1, { resolver }).start(), make(2).start()]
    const port = Number(new URL(two.address).port)
    let silentConnections = 0
    using _silent = Bun.listen({
      hostname: '127.0.0.2',
      port,
      socket: {
        open: () => {
          silentConnections++
        },
        data() {},
      },
    })
    one.transport.know(2, `http://${NAME}:${port}`)
    await waitForCondition(() => one.complaints.some((line) => line.includes(`${NAME} does not resolve`)))
    addresses = ['127.0.0.2']
    await waitForCondition(() => silentConnections > 0)
    addresses = ['127.0.0.1']
    await waitForCondition(() => one.transport.isUp(2), 20_000)
    expect(one.news[0]).toBe('up 2')
  }),
)

test('a broker finds a connected peer by its current address, although another broker reports the previous one', () =>
  withPeerNodes(async (make) => {
    const [one, two, three] = [make(1).start(), make(2).start(), make(3).start()]
    one.transport.know(2, 'http://127.0.0.1:1')
    two.transport.know(3, three.address)
    await waitForCondition(() => three.transport.isUp(2))
    three.transport.know(1, one.address)
    await waitForCondition(() => three.transport.isUp(1))
    expect(three.transport.linkAt(two.address)?.peer.nodeId).toBe(2)
    expect(await Bun.file(`${three.folder}/peers`).json()).toEqual({ 1: one.address, 2: two.address })
  }))

test('a broker finds a peer by its advertised address, although it has connected to another', () =>
  withPeerNodes(async (make) => {
    const advertised = 'http://naru-2.localhost:1'
    const [one, two] = [make(1).start(), make(2, { address: advertised }).start()]
    one.transport.know(2, two.address)
    await waitForCondition(() => one.transport.isUp(2))
    // An introduction may have stored the advertised address by now.
    one.transport.know(2, two.address)
    expect(one.transport.linkAt(advertised)?.peer.nodeId).toBe(2)
    expect(one.transport.linkAt('http://naru-3.localhost:1')).toBeNull()
  }))

test('the address resolver keeps using the previous address while DNS lookups hang', async () => {
  let lookups = 0
  const resolver = new PeerResolver(() => (lookups++ === 0 ? Promise.resolve(['::1']) : new Promise(() => {})))
  const url = new URL(`http://${NAME}:7070`)
  for (let isHanging = false; !isHanging; isHanging = lookups > 1) {
    expect((await resolver.resolve(url)).host).toBe('[::1]:7070')
    await Bun.sleep(50)
  }
})
