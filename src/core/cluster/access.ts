// Decisions about keys and the mode of access. Whoever asks has been authorised by the broker that was asked, and is again here, on
// the latest state: a key that was revoked a moment ago changes nothing more.

import { type Grant, grantFaults, mayOnCluster, type Quota } from '../access/index.ts'
import { isPlanted } from '../base/index.ts'
import type { Decision } from '../machine/index.ts'
import type { ClusterRecord } from './records.ts'
import {
  accessAfter,
  type AccessImage,
  ADMIN_PRINCIPAL,
  ANONYMOUS,
  grantsOf,
  type KeyImage,
  TOKEN_PRINCIPAL,
} from './access/access-image.ts'
import {
  ACCESS_LEVEL,
  type AccessMode,
  KEY_QUOTAS_LEVEL,
  type KeyPut,
  type KeyRemoved,
} from './access/access-records.ts'

interface Asked {
  /** The principal that asks. */
  by: string
}

export interface CreateKey extends Asked {
  kind: 'create-key'
  /** Drawn by the broker that was asked, which tells the secret to its client and to nobody else. */
  id: string
  hash: string
  name: string
  grants: readonly Grant[]
  expiresAt: number | null
  quota?: Quota
}

export interface AlterKey extends Asked {
  kind: 'alter-key'
  id: string
  name?: string
  grants?: readonly Grant[]
  expiresAt?: number | null
  /** All of it: what it does not name is as for everybody. */
  quota?: Quota
}

/** A new secret for a key. The old one is good for `overlapMs` more. */
export interface RotateKey extends Asked {
  kind: 'rotate-key'
  id: string
  hash: string
  overlapMs: number
}

export interface RemoveKey extends Asked {
  kind: 'remove-key'
  id: string
}

export interface SetAccess extends Asked {
  kind: 'set-access'
  mode?: AccessMode
  anonymous?: readonly Grant[]
  /** From the start of a broker: only where nobody has decided before. */
  isFirst?: boolean
}

export type AccessCommand = CreateKey | AlterKey | RotateKey | RemoveKey | SetAccess

export type AccessWhy =
  | 'not-allowed'
  | 'unknown-key'
  | 'bad-grants'
  | 'too-many-keys'
  /** No key would be left that may change access. */
  | 'would-lock-out'
  /** Not every broker of the cluster knows this yet. */
  | 'level-too-low'

export type AccessReply =
  | { kind: 'key'; key: KeyImage }
  | { kind: 'key-gone'; id: string }
  | { kind: 'access'; mode: AccessMode; anonymous: readonly Grant[] }
  | { kind: 'access-refused'; why: AccessWhy }

const KEYS_MAX = 10_000
export const OVERLAP_MS_MAX = 7 * 24 * 60 * 60_000

type AccessDecision = Decision<ClusterRecord, AccessReply>

export function decideAccess(
  access: AccessImage,
  featureLevel: number,
  command: AccessCommand,
  now: number,
): AccessDecision {
  const hasQuota = 'quota' in command && command.quota !== undefined
  if (featureLevel < (hasQuota ? KEY_QUOTAS_LEVEL : ACCESS_LEVEL)) return refused('level-too-low')
  if (!mayChange(access, command.by, now)) return refused('not-allowed')
  if ('grants' in command && command.grants !== undefined && grantFaults(command.grants).length > 0) {
    return refused('bad-grants')
  }
  switch (command.kind) {
    case 'create-key': {
      const { by, kind: _, hash, ...given } = command
      // Ids are drawn at random: one that is there is not a new key but an attempt at the old.
      if (access.keys.get(given.id) !== undefined) return refused('not-allowed')
      if (access.keys.size >= KEYS_MAX) return refused('too-many-keys')
      return keyPut({ ...given, secrets: [{ hash, until: null }], createdAt: now, createdBy: by })
    }
    case 'alter-key': {
      const { id, name, grants, expiresAt, quota } = command
      const known = access.keys.get(id)
      if (known === undefined) return refused('unknown-key')
      const key = {
        ...known,
        ...(name === undefined ? null : { name }),
        ...(grants === undefined ? null : { grants }),
        ...(expiresAt === undefined ? null : { expiresAt }),
        ...(quota === undefined ? null : { quota }),
      }
      const isLockOut = locksOut(access, command.by, { kind: 'key-put', ...key }, now)
      return isLockOut ? refused('would-lock-out') : keyPut(key)
    }
    case 'rotate-key': {
      const { id, hash, overlapMs } = command
      const known = access.keys.get(id)
      if (known === undefined) return refused('unknown-key')
      const before = overlapMs > 0 ? [{ hash: known.secrets[0].hash, until: now + overlapMs }] : []
      return keyPut({ ...known, secrets: [{ hash, until: null }, ...before] })
    }
    case 'remove-key': {
      const { id } = command
      if (access.keys.get(id) === undefined) return refused('unknown-key')
      const removed: KeyRemoved = { kind: 'key-removed', id }
      if (locksOut(access, command.by, removed, now)) return refused('would-lock-out')
      return { records: [removed], reply: { kind: 'key-gone', id } }
    }
    case 'set-access':
      return decideMode(access, command, now)
  }
}

function decideMode(access: AccessImage, command: SetAccess, now: number): AccessDecision {
  const { by, mode = access.mode ?? 'open', anonymous = access.anonymous } = command
  // Requests without a credential never change who may do what.
  if (grantFaults(anonymous).length > 0 || mayOnCluster(anonymous, 'access')) return refused('bad-grants')
  const reply: AccessReply = { kind: 'access', mode, anonymous }
  if (command.isFirst === true && access.mode !== null) {
    return { records: [], reply: { ...reply, mode: access.mode, anonymous: access.anonymous } }
  }
  // Whoever closes the door has shown that a key of theirs opens it, and there is one that will go on doing so.
  const isLasting = by === ADMIN_PRINCIPAL || adminsUntil(access, now) === Infinity
  const isProven = isLasting && by !== ANONYMOUS && mayOnCluster(grantsOf(access, by, now) ?? [], 'access')
  if (mode === 'required' && access.mode !== 'required' && !isProven) return refused('would-lock-out')
  return { records: [{ kind: 'access-set', mode, anonymous }], reply }
}

/**
 * Where access is open, everybody may do this too. A credential that is no good any more is none. What a token allows only the broker
 * that was asked can know, and it has looked.
 */
function mayChange(access: AccessImage, by: string, now: number): boolean {
  if (by.startsWith(TOKEN_PRINCIPAL)) return true
  const grants = grantsOf(access, by, now)
  return grants !== null && (access.mode !== 'required' || mayOnCluster(grants, 'access'))
}

/**
 * Whether somebody could change access for less long than before. So there is always a key left that can, and it does not end by itself.
 * The administrator of a key file is in no log, and comes in whatever is done to keys.
 */
function locksOut(access: AccessImage, by: string, change: KeyPut | KeyRemoved, now: number): boolean {
  if (access.mode !== 'required' || by === ADMIN_PRINCIPAL) return false
  if (NARU_PLANTS && isPlanted('remove-last-admin')) return false
  return adminsUntil(accessAfter(access, change), now) < adminsUntil(access, now)
}

/** When the last key ends that may change access. */
function adminsUntil({ keys }: AccessImage, now: number): number {
  let last = now
  for (const { grants, expiresAt } of keys.values()) {
    if (mayOnCluster(grants, 'access')) last = Math.max(last, expiresAt ?? Infinity)
  }
  return last
}

function keyPut(key: KeyImage): AccessDecision {
  return { records: [{ kind: 'key-put', ...key }], reply: { kind: 'key', key } }
}

function refused(why: AccessWhy): AccessDecision {
  return { records: [], reply: { kind: 'access-refused', why } }
}
