import { expect, test } from 'bun:test'
import { ForwardingSigner } from '../../../src/edge/auth/index.ts'

const request = { method: 'GET', target: '/v1/topics/orders?x=%20' }
const PRINCIPAL = 'key:abcdefghijkl'

test('the signature of a forwarded request is invalid if the principal, method, URL or cluster secret differs', () => {
  const marks = new ForwardingSigner(() => ['cluster-secret-2026'])
  const mark = marks.sign(PRINCIPAL, request)
  expect(marks.verify(mark, request)).toBe(PRINCIPAL)
  expect(marks.verify(mark, { ...request, method: 'DELETE' })).toBeNull()
  expect(marks.verify(mark, { ...request, target: '/v1/topics/orders' })).toBeNull()
  const [version, , signature] = mark.split('.')
  const admin = Buffer.from('key:admin-file').toString('base64url')
  for (const forged of ['', 'true', 'created', `${version}.${admin}.${signature}`, `2${mark.slice(1)}`, `${mark}x`]) {
    expect([forged, marks.verify(forged, request)]).toEqual([forged, null])
  }
  expect(new ForwardingSigner(() => ['another-secret-2026']).verify(mark, request)).toBeNull()
  // During secret rotation, both secrets are accepted.
  expect(new ForwardingSigner(() => ['another-secret-2026', 'cluster-secret-2026']).verify(mark, request)).toBe(
    PRINCIPAL,
  )
})
