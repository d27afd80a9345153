// Tests the encodings in which other programs write keys.

import { expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { exportJWK, generateKeyPair } from 'jose'
import { fingerprintOf, JwtPublicKeySet } from '../../../src/edge/auth/key-set.ts'
import { readSecretFile } from '../../../src/edge/host/index.ts'
import { createScratchFolder } from '../../support/broker-process.ts'

test('a key set trusts its key if the modulus is padded or has a leading zero', async () => {
  const jwk = await exportJWK((await generateKeyPair('RS256')).publicKey)
  for (const n of [`${jwk.n}==`, Buffer.from([0, ...Buffer.from(jwk.n!, 'base64url')]).toString('base64url')]) {
    const keys = new JwtPublicKeySet({ keys: [{ ...jwk, n }] })
    expect(keys.fingerprints).toContain(fingerprintOf(await exportJWK(await keys.findKey({ alg: 'RS256' }))))
  }
})

test('reads a key file that PowerShell has written as UTF-16', () => {
  const { folder, remove } = createScratchFolder('key-encodings')
  try {
    writeFileSync(`${folder}/key`, '\ufeffsecret\r\n', { encoding: 'utf16le', mode: 0o600 })
    expect(readSecretFile(`${folder}/key`)).toEqual({ kind: 'secret', text: 'secret' })
  } finally {
    remove()
  }
})
