// Reads the admin key from a file. It grants all permissions on brokers started with it, regardless of the cluster
// metadata. It is used to create the first API key and to recover access if all other keys are lost.

import { deriveSigningHash, type ParsedApiKey, parseApiKey } from './key-text.ts'
import { formatStoreCommand, readSecretFile } from '../host/index.ts'

export type AdminKeyReadResult =
  { readonly kind: 'key'; readonly key: ParsedApiKey } | { readonly kind: 'unusable'; readonly why: string }

export function readAdminKey(path: string): AdminKeyReadResult {
  const read = readSecretFile(path)
  if (read.kind === 'unusable') return read
  const key = parseApiKey(read.text)
  return key === null
    ? {
        kind: 'unusable',
        why: `${path} does not contain an API key. Create one with: ${formatStoreCommand('naru key new', path)}`,
      }
    : { kind: 'key', key: { ...key, signingHash: deriveSigningHash(read.text) } }
}
