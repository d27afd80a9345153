// Access control records of the metadata log (feature level 3). Each record replaces the entire state of its key or of
// the access mode.

import { type Grant, isGrantList, isQuota, type Quota } from '../../access/index.ts'

/** The feature level that allows API keys and the access mode in the metadata. Older versions would ignore them. */
export const ACCESS_CONTROL_FEATURE_LEVEL = 3

/** The feature level that allows per-key quotas. */
export const API_KEY_QUOTAS_FEATURE_LEVEL = 5

/**
 * With `open`, any client that reaches the port may do everything. With `required`, every request is authorized against
 * the caller's grants.
 */
export type AccessMode = 'open' | 'required'

/**
 * A secret that authenticates an API key. Only its hash is stored. The secret has 256 random bits, so a fast hash is
 * sufficient.
 */
export interface ApiKeySecret {
  /** SHA-256 in hexadecimal. */
  readonly hash: string
  /** The time at which a rotated secret expires. Null for the current secret. */
  readonly until: number | null
}

export interface ApiKeyUpsertedRecord {
  kind: 'key-put'
  id: string
  name: string
  /** The key's secrets, with the current one first. */
  secrets: readonly ApiKeySecret[]
  grants: readonly Grant[]
  expiresAt: number | null
  createdAt: number
  createdBy: string
  quota?: Quota
}

export interface ApiKeyRemovedRecord {
  kind: 'key-removed'
  id: string
}

export interface AccessPolicyChangedRecord {
  kind: 'access-set'
  mode: AccessMode
  /** The grants of unauthenticated requests if the mode is `required`. */
  anonymous: readonly Grant[]
}

export type AccessRecord = ApiKeyUpsertedRecord | ApiKeyRemovedRecord | AccessPolicyChangedRecord

type Check = (value: unknown) => boolean
type FieldValidators<Rec> = { readonly [Member in Exclude<keyof Rec, 'kind'>]: Check }

/** Syntax of a principal, such as `key:<id>`, which identifies the caller in records, responses and logs. */
const PRINCIPAL = /^[A-Za-z0-9._:/@+-]{1,256}$/
const KEY_ID = /^[a-z0-9]{12}$/
const HASH = /^[0-9a-f]{64}$/
const NAME_CHARS_MAX = 256
/** A key has at most its current secret and one rotated secret. */
const SECRETS_MAX = 2

const matching =
  (pattern: RegExp): Check =>
  (value) =>
    typeof value === 'string' && pattern.test(value)
const isTime: Check = (value) => Number.isSafeInteger(value) && Number(value) >= 0
const isTimeOrNull: Check = (value) => value === null || isTime(value)
const isSecret: Check = (value) => {
  if (typeof value !== 'object' || value === null) return false
  const { hash, until } = value as Record<string, unknown>
  return typeof hash === 'string' && HASH.test(hash) && isTimeOrNull(until)
}

export const isKeyId = matching(KEY_ID)
export const isPrincipal = matching(PRINCIPAL)
export const isKeyName: Check = (value) => typeof value === 'string' && value.length <= NAME_CHARS_MAX
export const isKeyHash = matching(HASH)
export const isAccessMode: Check = (value) => value === 'open' || value === 'required'

export const ACCESS_RECORD_VALIDATORS: {
  readonly [Kind in AccessRecord['kind']]: FieldValidators<Extract<AccessRecord, { kind: Kind }>>
} = {
  'key-put': {
    id: isKeyId,
    name: isKeyName,
    secrets: (value) =>
      Array.isArray(value) && value.length > 0 && value.length <= SECRETS_MAX && value.every(isSecret),
    grants: isGrantList,
    expiresAt: isTimeOrNull,
    createdAt: isTime,
    createdBy: isPrincipal,
    quota: (value) => value === undefined || isQuota(value),
  },
  'key-removed': { id: isKeyId },
  'access-set': { mode: isAccessMode, anonymous: isGrantList },
}
