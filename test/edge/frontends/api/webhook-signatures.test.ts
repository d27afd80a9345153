// The signature schemes of inbound webhooks. The GitHub signature was produced by `sign` of @octokit/webhooks-methods
// 6.0.0, and the Stripe signature by `webhooks.generateTestHeaderString` of stripe 23.4.0.

import { expect, test } from 'bun:test'
import { Webhook } from 'standardwebhooks'
import { redactWebhookUrl } from '../../../../src/edge/frontends/api/webhooks/index.ts'
import { SIGNATURE_VERIFIERS } from '../../../../src/edge/frontends/api/webhooks/signatures.ts'

const BODY = '{\n  "id": "evt_1",\n  "text": "café 🎉"\n}'
const SECRET = 'whsec_test+/='
const SIGNED_AT_MS = 1_798_268_346_000

test.each([
  [
    'github',
    { 'x-hub-signature-256': 'sha256=243ea969da55583367cafc090393762e0219d3383fafd4ba3d07ce51282cfb71' },
    { signedAtMs: null },
  ],
  [
    'stripe',
    { 'stripe-signature': 't=1798268346,v1=9b06b2a6a9dfbf05858c169e6605593353bd33e18da80970f2eddd20c2a1a3c2' },
    { id: 'evt_1', signedAtMs: SIGNED_AT_MS },
  ],
] as const)(
  'accepts the signature from the %s library, but not for another body or secret',
  (scheme, headers, verified) => {
    const verify = SIGNATURE_VERIFIERS[scheme]
    expect(verify(SECRET, headers, Buffer.from(BODY))).toMatchObject(verified)
    expect(verify(SECRET, headers, Buffer.from(`${BODY}\n`))).toMatchObject({ code: 'signature-invalid' })
    expect(verify('other', headers, Buffer.from(BODY))).toMatchObject({ code: 'signature-invalid' })
  },
)

test('rejects a Standard Webhooks request that reuses a valid signature by moving the start of the body into the webhook-id header', () => {
  const secret = `whsec_${btoa('0123456789abcdef')}`
  const signature = new Webhook(secret).sign('msg', new Date(SIGNED_AT_MS), 'a.1798269999.b')
  const verify = (id: string, seconds: string, body: string): unknown =>
    SIGNATURE_VERIFIERS['standard-webhooks'](
      secret,
      { 'webhook-id': id, 'webhook-timestamp': seconds, 'webhook-signature': signature },
      Buffer.from(body),
    )
  expect(verify('msg', '1798268346', 'a.1798269999.b')).toEqual({ id: 'msg', signedAtMs: SIGNED_AT_MS })
  expect(verify('msg.1798268346.a', '1798269999', 'b')).toMatchObject({ code: 'signature-invalid' })
})

test.each([
  ['/hooks/naruhook_abc', '/hooks/{secret}'],
  ['/hooks/truncated/', '/hooks/{secret}'],
  ['//hooks/naruhook_abc', '//hooks/{secret}'],
  ['/v1/topics/hooks/records', '/v1/topics/hooks/records'],
])('the request log shows the path %s as %s', (path, logged) => {
  expect(redactWebhookUrl(path)).toBe(logged)
})
