// Tests connections to a broker whose host name moves to another IP address, as that of a restarted pod does.

import { expect, test } from 'bun:test'
import { PeerHttpClient } from '../../../src/edge/peer/requests/http-client.ts'
import { PeerResolver } from '../../../src/edge/peer/resolver.ts'
import { TestCertificateAuthority } from '../../e2e/http/certificate-authority.ts'
import { createScratchFolder } from '../../support/broker-process.ts'
import { testRequiring } from '../../support/requirements.ts'
import { runShellScript } from '../../support/shell.ts'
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
      socket: { open: () => void silentConnections++, data() {} },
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

testRequiring('openssl', '127.0.0.2')(
  'a forwarded request goes to the resolved address and verifies the host name',
  async () => {
    const { folder, remove } = createScratchFolder('changed-address')
    try {
      const authority = await TestCertificateAuthority.make(folder, 'ca')
      const key = '-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout key.pem'
      const subject = `-subj /CN=broker -addext subjectAltName=DNS:${NAME}`
      await runShellScript(`openssl req -x509 ${key} -CA ca.pem -CAkey ca.key ${subject} -out cert.pem 2>&1`, folder)
      using server = Bun.serve({
        hostname: '127.0.0.2',
        port: 0,
        tls: { cert: Bun.file(`${folder}/cert.pem`), key: Bun.file(`${folder}/key.pem`) },
        fetch: (request) => new Response(request.headers.get('host')),
      })
      const client = new PeerHttpClient(new PeerResolver(async () => ['127.0.0.2']))
      const tls = { ca: await Bun.file(authority.path).text() }
      const send = (name: string): Promise<unknown> =>
        client.fetch(new URL(`https://${name}:${server.port}`), { tls }).then(
          (response) => response.text(),
          (error: { code: string }) => error.code,
        )
      expect(await send(NAME)).toBe(`${NAME}:${server.port}`)
      expect(await send('other.localhost')).toBe('ERR_TLS_CERT_ALTNAME_INVALID')
    } finally {
      remove()
    }
  },
)
