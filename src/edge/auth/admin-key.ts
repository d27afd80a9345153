// The key of the administrator, from a file: who holds it may do everything on the brokers that are started with it, whatever is in the
// metadata. So it is there before the first key, and the way back in when all others are lost.

import { type KeyParts, keyPartsOf } from './key-text.ts'
import { readSecretFile } from '../host/index.ts'

export type AdminKey =
  { readonly kind: 'key'; readonly key: KeyParts } | { readonly kind: 'unusable'; readonly why: string }

export function readAdminKey(path: string): AdminKey {
  const read = readSecretFile(path)
  if (read.kind === 'unusable') return read
  const key = keyPartsOf(read.text)
  return key === null
    ? { kind: 'unusable', why: `${path} does not contain an API key. Create one with: naru key new > ${path}` }
    : { kind: 'key', key }
}
