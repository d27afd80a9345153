// Compares `verifyPush` with the reference implementation of Standard Webhooks.

import { expect, test } from 'bun:test'
import { Webhook } from 'standardwebhooks'
import { verifyPush } from '../../src/client/index.ts'

const failureOf = (call: Promise<unknown>) => call.catch((error) => error)
const [secret, other] = [1, 2].map((byte) => `whsec_${Buffer.alloc(32, byte).toBase64()}`)
const BODY = '{"item":"茶"}'
type Signed = Record<string, string>
const sign = (ageS = 0, key = secret): Signed => {
  const seconds = Math.floor(Date.now() / 1000) - ageS
  const signature = new Webhook(key).sign('id', new Date(seconds * 1000), BODY)
  return { 'webhook-id': 'id', 'webhook-timestamp': `${seconds}`, 'webhook-signature': signature }
}
const change =
  (name: string, to: (text: string) => string) =>
  (signed = sign()) => ({ ...signed, [`webhook-${name}`]: to(signed[`webhook-${name}`]) })
const requestOf = (headers: Signed, body = BODY) => new Request('http://localhost/', { method: 'POST', headers, body })

const CASES: [string, boolean, () => Signed, string?][] = [
  ['a signed request', true, sign],
  ['a request of four minutes ago', true, () => sign(240)],
  ['a second signature', true, change('signature', (text) => `${sign(0, other)['webhook-signature']} ${text}`)],
  ['an old request', false, () => sign(360)],
  ['a future request', false, () => sign(-360)],
  ['another secret', false, () => sign(0, other)],
  ['another body', false, sign, `${BODY} `],
  ['another id', false, change('id', () => 'other')],
  ['another time', false, change('timestamp', (text) => `${Number(text) + 1}`)],
  ['a time that is no number', false, change('timestamp', () => 'now')],
  ['another version', false, change('signature', (text) => text.replace('v1', 'v2'))],
  ['a truncated signature', false, change('signature', (text) => text.slice(0, 7))],
  ['an empty signature', false, change('signature', () => 'v1,')],
  ['no signature', false, () => ({ 'webhook-id': 'id', 'webhook-timestamp': sign()['webhook-timestamp'] })],
  ['no headers', false, () => ({})],
]
for (const [name, isValid, createHeaders, body = BODY] of CASES)
  test(`agrees with the standardwebhooks package on ${name}`, async () => {
    const headers = createHeaders()
    expect((await failureOf(Promise.try(() => new Webhook(secret).verify(body, headers)))) instanceof Error).toBe(
      !isValid,
    )
    expect(await failureOf(verifyPush(requestOf(headers, body), secret))).toMatchObject(
      isValid ? { id: 'id' } : { code: 'invalid-push' },
    )
  })

test('rejects a missing secret or tolerance instead of accepting every request', async () => {
  for (const given of [undefined, '', 'whsec_'])
    expect(await failureOf(verifyPush(requestOf(sign()), given))).toBeInstanceOf(TypeError)
  expect(await failureOf(verifyPush(requestOf(sign(999)), secret, { toleranceMs: NaN }))).toBeInstanceOf(TypeError)
})

test.each([
  [{}, {}],
  [
    { 'naru-key': 'a%20b', 'naru-trigger': 'test' },
    { key: 'a b', trigger: 'test' },
  ],
  [
    { 'naru-key': 'base64:/w==', 'naru-trigger': 'resend' },
    { key: Uint8Array.of(255), trigger: 'resend' },
  ],
  [{ 'naru-tombstone': 'true', 'naru-trigger': 'other' }, { tombstone: true }],
])('returns the job of a push with the headers %j', async (optional, fields) => {
  const place = { topic: 't', queue: 'q', partition: 1, offset: 2, attempt: 3 }
  const named = Object.fromEntries(Object.entries(place).map(([name, value]) => [`naru-${name}`, `${value}`]))
  const request = requestOf({ ...sign(), 'content-type': 'application/json', ...named, ...optional })
  const content = { value: JSON.parse(BODY), body: new TextEncoder().encode(BODY) }
  expect(await verifyPush(request, secret)).toEqual({ id: 'id', ...content, ...place, ...fields })
})
