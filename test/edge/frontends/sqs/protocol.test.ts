// Property tests for the parsers and encoders of the SQS API.

import { expect, test } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import { fc } from '../../../fast-check.ts'
import { asSqsError } from '../../../../src/edge/frontends/sqs/errors.ts'
import { decodeQueryRequest, encodeQueryResponse } from '../../../../src/edge/frontends/sqs/query-protocol.ts'
import { isSignedBy, parseSignature } from '../../../../src/edge/frontends/sqs/signature.ts'
import { deriveSigningHash, generateApiKey } from '../../../../src/edge/auth/index.ts'
import { signHeaders } from '../../../conformance/sqs/sqs-client.ts'

const RUNS = { numRuns: 2_000 }
const anyText = fc.string({ unit: 'binary' })

test('the Query decoder returns a structure or an SQS error for any form, and pollutes no prototype', async () => {
  const segment = fc.constantFrom(
    'Attribute',
    'MessageAttribute',
    'Tag',
    'AttributeName',
    'XBatchRequestEntry',
    'Name',
    'Value',
    '1',
    '2',
    '999999999',
    '__proto__',
    'constructor',
    'polluted',
    '',
    '%',
    '%ff',
  )
  const field = fc
    .tuple(fc.array(segment, { maxLength: 9 }), anyText)
    .map(([segments, value]) => `${segments.join('.')}=${value}`)
  await fc.assert(
    fc.property(fc.array(fc.oneof(field, anyText), { maxLength: 5 }), (fields) => {
      try {
        expect(Object.getPrototypeOf(decodeQueryRequest(fields.join('&')))).toBe(Object.prototype)
      } catch (error) {
        expect(asSqsError(error).type).toBe('MalformedInput')
      }
      expect('polluted' in {}).toBe(false)
    }),
    RUNS,
  )
})

test('the Query decoder preserves the text of maps and the order of lists', async () => {
  await fc.assert(
    fc.property(fc.uniqueArray(anyText, { minLength: 1, maxLength: 12 }), (texts) => {
      const fields = texts.flatMap((text, i) => [
        [`Tag.${i + 1}.Key`, text],
        [`Tag.${i + 1}.Value`, text],
        [`TagKey.${i + 1}`, text],
      ])
      const decoded = decodeQueryRequest(new URLSearchParams(fields.reverse()).toString())
      expect(decoded).toEqual({ Tags: Object.fromEntries(texts.map((text) => [text, text])), TagKeys: texts })
    }),
  )
})

test('no text adds markup or a forbidden character to an XML response', async () => {
  const markupOf = (text: string) =>
    encodeQueryResponse('A', { Tags: { [text]: text }, Messages: [{ Body: text }] }, 'r')
  const tagsOf = (xml: string) => xml.match(/<[^>]*>/g)
  await fc.assert(
    fc.property(
      fc.oneof(anyText, fc.string({ unit: fc.constantFrom(...'<>&"/\r\0]a', '\uD800', '\uFFFF') })),
      (text) => {
        const xml = markupOf(text)
        expect(tagsOf(xml)).toEqual(tagsOf(markupOf('a')))
        expect(xml).not.toMatch(/&(?!amp;|lt;|gt;|quot;|#xD;)|[^\t\n -\uD7FF\uE000-\uFFFD\u{10000}-\u{10FFFF}]/u)
      },
    ),
    RUNS,
  )
})

test('the signing hash verifies a signature of the entire key, and no change to a signed value passes', async () => {
  const key = generateApiKey(randomFillSync)
  // HMAC hashes only a key of more than 64 bytes, which includes the prefix `AWS4`.
  expect(key.length).toBeGreaterThanOrEqual(61)
  const nowMs = Date.now()
  const signed: Record<string, string> = signHeaders(key, { 'x-amz-target': 'AmazonSQS.ListQueues' }, '', nowMs)
  const verifies = (headers: Record<string, string>): boolean => {
    try {
      const signature = parseSignature(headers, nowMs)
      const bodyHash = new Bun.CryptoHasher('sha256').digest('hex')
      return (
        signature.keyId === key.split('_')[1] &&
        isSignedBy(deriveSigningHash(key), signature, { path: '/', queryText: '', headers }, bodyHash)
      )
    } catch (error) {
      const { status, message } = asSqsError(error)
      expect(status).toBe(message.includes('signed for the service') ? 400 : 403)
      return false
    }
  }
  expect(verifies(signed)).toBe(true)
  const inserted = fc.oneof(anyText, fc.constantFrom('', ';constructor', ';__proto__', '/', ',', '0', 'f'))
  await fc.assert(
    fc.property(
      fc.constantFrom(...Object.keys(signed)),
      fc.nat(220),
      fc.nat(3),
      inserted,
      (name, position, length, text) => {
        const at = position % (signed[name].length + 1)
        const changed = signed[name].slice(0, at) + text + signed[name].slice(at + length)
        if (verifies({ ...signed, [name]: changed }))
          expect(changed.replace(/\s/g, '')).toBe(signed[name].replace(/\s/g, ''))
      },
    ),
    RUNS,
  )
})

test('a signature verifies only with its own secret, whichever secrets and dates were verified before', async () => {
  const keys = [generateApiKey(randomFillSync), generateApiKey(randomFillSync)]
  const bodyHash = new Bun.CryptoHasher('sha256').digest('hex')
  await fc.assert(
    // There are more pairs of a key and a day than the cache of derived keys can hold.
    fc.property(fc.constantFrom(...keys), fc.integer({ min: 0, max: 5_000 }), (signer, day) => {
      const nowMs = day * 86_400_000
      const headers = signHeaders(signer, {}, '', nowMs)
      const signature = parseSignature(headers, nowMs)
      for (const key of [...keys, ...keys])
        expect(isSignedBy(deriveSigningHash(key), signature, { path: '/', queryText: '', headers }, bodyHash)).toBe(
          key === signer,
        )
    }),
    RUNS,
  )
})
