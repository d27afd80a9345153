import { expect, test } from 'bun:test'
import { resolveConfig } from '../../../src/edge/config.ts'
import { LoginHeader } from '../../../src/edge/server/admission/login-header.ts'

const HOST = 'naru.example.org'
const TOKEN = 'Bearer a.b.c'

function credentialOf(given: object, { ticket = null, isOpenRoute = false, ...settings } = {}): string | undefined {
  const headers = { host: HOST, 'x-login': 'a.b.c', ...given }
  const request = new Request('http://localhost', { headers })
  const config = { jwtHeader: 'X-Login', tlsCert: '', allowOrigins: ['*', 'https://app.example.org'], ...settings }
  new LoginHeader(config).adopt({ request, headers, ticket }, isOpenRoute)
  const name = config.jwtHeader.toLowerCase()
  expect([headers[name], request.headers.has(name)]).toEqual([undefined, false])
  return headers.authorization
}

test('the token counts only if neither Origin nor Sec-Fetch-Site shows another origin', () => {
  const ownOrigins = [undefined, `https://${HOST}`, `http://${HOST}`]
  const ownSites = [undefined, 'none', 'same-origin']
  for (const origin of [
    ...ownOrigins,
    'https://app.example.org',
    `https://${HOST}:8443`,
    `https://${HOST}.test`,
    'null',
    '',
  ])
    for (const site of [...ownSites, 'same-site', 'cross-site']) {
      const expected = ownOrigins.includes(origin) && ownSites.includes(site) ? TOKEN : undefined
      expect([origin, site, credentialOf({ origin, 'sec-fetch-site': site })]).toEqual([origin, site, expected])
    }
})

test.each([
  [{}, { tlsCert: 'cert.pem' }],
  [{}, { allowOrigins: [`https://${HOST}`] }],
  [{ 'x-forwarded-proto': 'https' }, {}],
])('a plain HTTP page is another origin if the console uses HTTPS (%#)', (headers, settings) => {
  expect(credentialOf({ ...headers, origin: `http://${HOST}` }, settings)).toBeUndefined()
  expect(credentialOf({ ...headers, origin: `https://${HOST}` }, settings)).toBe(TOKEN)
})

test('every other credential takes precedence over the token', () => {
  expect(credentialOf({ authorization: 'Bearer key' })).toBe('Bearer key')
  expect(credentialOf({ 'sec-websocket-protocol': 'naru.v1.json, bearer.a2V5' })).toBeUndefined()
  expect(credentialOf({ 'sec-websocket-protocol': 'naru.v1.json', 'x-login': TOKEN })).toBe(TOKEN)
  for (const other of [{ ticket: 't' }, { isOpenRoute: true }, { jwtHeader: 'X-Absent' }])
    expect(credentialOf({}, other)).toBeUndefined()
})

test.each([
  ['Cf-Access-Jwt-Assertion', 'file', 'config'],
  ['Cf-Access-Jwt-Assertion', '', 'invalid'],
  ['Authorization', 'file', 'invalid'],
  ['X-Login:', 'file', 'invalid'],
])('--jwt-header %s with --jwt-file "%s" resolves to %s', (jwtHeader, jwtFile, kind) => {
  expect(resolveConfig({ jwtHeader, jwtFile }, {}, {}).kind).toBe(kind)
})
