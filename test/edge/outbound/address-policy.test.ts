// Tests the address policy of push requests. The resolver and the transport are injected, so nothing is resolved and no
// connection is opened.

import { expect, test } from 'bun:test'
import type { PushResult } from '../../../src/core/foundation/ports/index.ts'
import { systemClock, bunCodec } from '../../../src/edge/host/index.ts'
import { loadPushAllowlist } from '../../../src/edge/node/push-allowlist.ts'
import type { HttpDestination } from '../../../src/edge/outbound/connection-pool.ts'
import { normalizeAddress } from '../../../src/edge/outbound/allowlist.ts'
import { PushAllowlist } from '../../../src/edge/outbound/index.ts'
import { HttpPushSender } from '../../../src/edge/outbound/sender.ts'
import { buildPushRequest } from './push-request.ts'

const OWN_PORT = 7070
const BROKER_URLS = ['http://10.0.0.1:7070', 'http://broker-2.example:7071', 'http://127.0.0.1:7072']
const EVERYTHING = '0.0.0.0/0,::/0,public,loopback,*.example'

/** A sender whose resolver reads `records` and whose transport only lists the destinations. */
class FakeNetwork {
  readonly records: Record<string, readonly string[]> = {
    'broker-2.example': ['10.0.0.2'],
    'alias.example': ['10.0.0.2'],
    'public.example': ['203.0.113.5'],
    'private.example': ['10.1.2.3'],
    'link-local.example': ['169.254.1.1'],
    'loopback.example': ['127.0.0.1'],
    'mixed.example': ['169.254.1.1', '2001:db8::5', '10.1.2.3', '203.0.113.5'],
    localhost: ['::1', '127.0.0.1'],
  }
  readonly lookups: string[] = []
  readonly destinations: HttpDestination[] = []
  readonly refusing = new Set<string>()
  elapsedMs = 0
  readonly sender: HttpPushSender

  constructor(allow: string | PushAllowlist) {
    this.sender = new HttpPushSender({
      allowlist: typeof allow === 'string' ? (PushAllowlist.parse(allow.split(',')) as PushAllowlist) : allow,
      resolve: async (host) => {
        this.lookups.push(host)
        return this.records[host] ?? Promise.reject(new Error('not found'))
      },
      transport: {
        exchange: async (destination) => {
          this.destinations.push(destination)
          return this.refusing.has(destination.address)
            ? { kind: 'unreachable', reason: 'refused' }
            : { kind: 'response', status: 200, retryAfter: null }
        },
      },
      ownPort: OWN_PORT,
      ownAddresses: () => ['192.168.7.7', 'fd12::7'],
      clock: { ...systemClock, monotonic: () => systemClock.monotonic() + this.elapsedMs },
      codec: bunCodec,
    })
  }

  send(url: string): Promise<PushResult> {
    return this.sender.send(buildPushRequest({ url: new URL(url).href, brokerUrls: () => BROKER_URLS }))
  }
}

test.each([
  ['public', 'https://public.example/', '203.0.113.5'],
  ['public', 'https://[2001:db8::5]/', '2001:db8::5'],
  ['private.example', 'http://PRIVATE.example./', '10.1.2.3'],
  ['*.example', 'http://private.example/', '10.1.2.3'],
  ['10.1.0.0/16', 'http://private.example/', '10.1.2.3'],
  ['10.0.0.0/8', 'http://10.0.0.1:8080/', '10.0.0.1'],
  ['loopback', 'http://localhost:3000/', '127.0.0.1'],
  ['localhost', 'http://localhost:3000/', '127.0.0.1'],
  ['public', 'http://mixed.example/', '203.0.113.5'],
])('with --push-allow %s, a request for %s is sent to the address %s', async (allow, url, address) => {
  const network = new FakeNetwork(allow)
  expect(await network.sender.check(url, BROKER_URLS)).toBeNull()
  expect((await network.send(url)).kind).toBe('response')
  expect(network.destinations.map((destination) => destination.address)).toEqual([address])
})

const NOT_LISTED = 'does not allow'
test.each([
  ['none', 'http://127.0.0.1:3000/', NOT_LISTED],
  ['loopback', 'http://public.example/', NOT_LISTED],
  ['public', 'http://private.example/', NOT_LISTED],
  ['public', 'http://loopback.example/', NOT_LISTED],
  ['public', 'http://2130706433/', NOT_LISTED],
  ['public', 'http://[::ffff:10.1.2.3]/', NOT_LISTED],
  ['public', 'http://[64:ff9b::10.1.2.3]/', NOT_LISTED],
  ['public', 'http://[2002:a01:203::1]/', NOT_LISTED],
  ['public', 'http://[fd00::1]/', NOT_LISTED],
  ['public', 'http://100.64.0.1/', NOT_LISTED],
  ['::/0', 'http://10.1.2.3/', NOT_LISTED],
  ['*.example', 'http://loopback.example/', NOT_LISTED],
  ['*.public.example', 'http://public.example/', NOT_LISTED],
  ['10.2.0.0/16', 'http://private.example/', NOT_LISTED],
  [EVERYTHING, 'http://169.254.1.1/', 'link-local'],
  [EVERYTHING, 'http://link-local.example/', 'link-local'],
  [EVERYTHING, 'http://[::ffff:169.254.1.1]/', 'link-local'],
  [EVERYTHING, 'http://[fe80::1]/', 'link-local'],
  [EVERYTHING, 'http://0.0.0.0:3000/', 'unspecified'],
  [EVERYTHING, 'http://[::]:3000/', 'unspecified'],
  [EVERYTHING, 'http://224.0.0.1/', 'multicast'],
  [EVERYTHING, 'http://localhost:7070/', 'own brokers'],
  [EVERYTHING, 'http://127.0.0.9:7072/', 'own brokers'],
  [EVERYTHING, 'http://192.168.7.7:7070/', 'own brokers'],
  [EVERYTHING, 'http://[fd12:0::7]:7070/', 'own brokers'],
  [EVERYTHING, 'http://[::ffff:10.0.0.1]:7070/', 'own brokers'],
  [EVERYTHING, 'http://broker-2.example:7071/', 'own brokers'],
  [EVERYTHING, 'http://alias.example:7071/', 'own brokers'],
])('--push-allow %s denies %s', async (allow, url, reason) => {
  const network = new FakeNetwork(allow)
  expect(await network.sender.check(url, BROKER_URLS)).toContain(reason)
  expect(await network.send(url)).toEqual({ kind: 'denied', reason: expect.stringContaining(reason) })
  expect(network.destinations).toEqual([])
})

test('if a host name starts resolving to a denied address, pushes to it are denied once the cached addresses expire', async () => {
  const network = new FakeNetwork('public')
  await network.send('https://public.example/')
  network.records['public.example'] = ['10.1.2.3']
  await network.send('https://public.example/')
  network.elapsedMs = 60_000
  expect((await network.send('https://public.example/')).kind).toBe('denied')
  const checked = { address: '203.0.113.5', port: 443, tlsHost: 'public.example' }
  expect(network.destinations.length).toBeGreaterThan(0)
  for (const destination of network.destinations) expect(destination).toEqual(checked)
})

test('no DNS lookup is made for a host that no --push-allow entry could match', async () => {
  const network = new FakeNetwork('public.example')
  expect((await network.send('http://private.example/')).kind).toBe('denied')
  expect(network.lookups).toEqual([])
})

test('a push URL with an unresolvable host can be configured, and requests to it fail as unreachable', async () => {
  const network = new FakeNetwork('public')
  expect(await network.sender.check('https://missing.example/', [])).toBeNull()
  expect((await network.send('https://missing.example/')).kind).toBe('unreachable')
})

test('if an address refuses the connection, the next allowed address is used from then on', async () => {
  const network = new FakeNetwork('public')
  network.refusing.add('203.0.113.5')
  for (let i = 0; i < 2; i++) expect((await network.send('http://mixed.example/')).kind).toBe('response')
  expect(network.destinations.map(({ address }) => address)).toEqual(['203.0.113.5', '2001:db8::5', '2001:db8::5'])
})

test.each([
  ['127.0.0.1', 'response'],
  ['0.0.0.0', 'denied'],
])('by default, if a broker listens on %s, a push to a loopback URL has the result: %s', async (host, kind) => {
  const network = new FakeNetwork(loadPushAllowlist({ pushAllow: [], host }))
  expect<string>((await network.send('http://127.0.0.1:3000/')).kind).toBe(kind)
  expect((await network.send('https://public.example/')).kind).toBe('denied')
})

test.each(['https://a.example', 'a.example:443', '10.0.0.0/33', '10.0.0', '*', 'none,public'])(
  '--push-allow %s is rejected at startup',
  (text) => expect(() => loadPushAllowlist({ pushAllow: text.split(','), host: '' })).toThrow('--push-allow: '),
)

test.each(['168.63.129.16', '::ffff:168.63.129.16', '64:ff9b::168.63.129.16', '100.100.100.200', 'fd00:ec2::254'])(
  'no allowlist allows the cloud metadata address %s',
  (given) => {
    const address = normalizeAddress(given)
    for (const entries of [['public'], [address], EVERYTHING.split(',')]) {
      const allowlist = PushAllowlist.parse(entries) as PushAllowlist
      expect(allowlist.checkAddress('public.example', address)).toContain('always denied')
    }
  },
)
