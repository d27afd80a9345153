import { expect, test } from 'bun:test'
import { TrustedProxies } from '../../../src/edge/auth/index.ts'

const proxies = new TrustedProxies(['10.0.0.0/8', 'fd00::1'])

test.each<[string, Record<string, string>, string]>([
  ['192.0.2.9', { 'x-forwarded-for': '192.0.2.1' }, '192.0.2.9'],
  ['10.0.0.1', {}, '10.0.0.1'],
  ['10.0.0.1', { 'x-forwarded-for': '198.51.100.7, 192.0.2.1, 10.0.0.2' }, '192.0.2.1'],
  ['::ffff:10.0.0.1', { 'x-forwarded-for': '192.0.2.1:4711' }, '192.0.2.1'],
  ['fd00::1', { forwarded: 'for=198.51.100.7, proto=https;For="[2001:db8::17]:4711"' }, '2001:db8::17'],
  ['10.0.0.1', { forwarded: 'for=198.51.100.7, for=unknown' }, '10.0.0.1'],
  ['10.0.0.1', { forwarded: 'for="198.51.100.7, for=192.0.2.1' }, '192.0.2.1'],
  ['10.0.0.1', { forwarded: 'for=192.0.2.1', 'x-forwarded-for': '192.0.2.1' }, '192.0.2.1'],
  ['10.0.0.1', { forwarded: 'for=198.51.100.7', 'x-forwarded-for': '192.0.2.1' }, '10.0.0.1'],
])('a request from %s with the headers %j has the client address %s', (peer, headers, client) => {
  expect(proxies.resolveClientAddress(peer, new Headers(headers))).toBe(client)
})
