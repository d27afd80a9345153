import { expect, test } from 'bun:test'
import { followSecureRedirects, InsecureRedirectError } from '../../../../src/core/foundation/base/index.ts'

const HEADERS: [string, string][] = [
  ['accept', 'a'],
  ['authorization', 'key'],
]

/** Returns the requests that follow a first one, if the responses name these locations. */
async function follow(method: string, status: number, ...locations: string[]) {
  const sent: object[] = []
  const respond = () => new Response(null, { status, headers: locations.splice(0, 1).map((to) => ['location', to]) })
  await followSecureRedirects(
    respond(),
    'https://a.test/',
    { method, headers: HEADERS, body: 'b' },
    async (url, request) => {
      sent.push({ url, ...request })
      return respond()
    },
  )
  return sent
}

test('keeps the credential only until a redirect leaves the origin', async () => {
  expect(await follow('PUT', 307, '/x', 'https://b.test/', 'https://a.test/')).toMatchObject([
    { url: 'https://a.test/x', headers: HEADERS },
    { url: 'https://b.test/', headers: [HEADERS[0]] },
    { url: 'https://a.test/', headers: [HEADERS[0]] },
  ])
})

test.each([
  ['POST', 302, 'GET'],
  ['PUT', 302, 'PUT'],
  ['PUT', 303, 'GET'],
  ['POST', 308, 'POST'],
])('follows %s with status %d as %s', async (first, status, method) => {
  expect(await follow(first, status, '/x')).toMatchObject([{ method, body: method === 'GET' ? null : 'b' }])
})

test('refuses http at any step, ends a loop, and ignores the location of other statuses', async () => {
  expect(await follow('GET', 307, '/x', 'http://a.test/').catch((error) => error)).toBeInstanceOf(InsecureRedirectError)
  expect(await follow('GET', 307, ...Array<string>(30).fill('/'))).toHaveLength(20)
  expect(await follow('PUT', 201, '/x')).toEqual([])
})
