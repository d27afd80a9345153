// The records of `__archive`: JSON under a readable key. Each holds the whole state of its key, and none depends on the order between keys,
// so compaction may keep only the latest of each.
//
//   log/<topic id>/<partition>                 where the archive of a partition begins, and the upload under way
//   part/<topic id>/<partition>/<base offset>  an object that readers may go by
//   dead/<object name>                         an object that nothing refers to, and that has to go
//
// A record without a value removes what its key names. A member that is not known here was written by a newer version, and is refused.

import { isTopicId } from '../../base/index.ts'
import { type Checks, type StoredRecord, storedChecks, storedValue, UnreadableRecord } from '../../machine/index.ts'
import { archivedKey, type ArchivedName, isAttempt, readObjectName } from './names.ts'

/** One object, as readers need to know it before they open it. */
export interface ArchivedPart {
  /** The first offset that is read from it; its first batch may begin below. */
  readonly baseOffset: number
  /** Behind its last offset: where the next part begins. */
  readonly nextOffset: number
  /** The last part of the object's name. */
  readonly attempt: string
  /** Of the whole object. */
  readonly bytes: number
  /** Of the batches in it, which come first. */
  readonly batchesBytes: number
  /** That readers see. */
  readonly records: number
  readonly firstAppendedAt: number
  readonly lastAppendedAt: number
  /** Leader epoch of its last batch. */
  readonly epoch: number
}

/** The object that a leader is writing now. */
export interface Upload {
  readonly baseOffset: number
  readonly attempt: string
  readonly startedAt: number
}

export interface LogChanged extends ArchivedName {
  readonly kind: 'log'
  /** Records below are gone, also where the first part still holds them. */
  readonly startOffset: number
  /** The latest leader that has written here: an earlier one is refused. */
  readonly leaderEpoch: number
  readonly upload: Upload | null
}

/** `until`: an upload that was given up may still come to its end. The object is removed at once, and once more after this time. */
export interface ObjectDead {
  readonly kind: 'dead'
  readonly object: string
  readonly until: number
}

export type ArchiveRecord =
  | LogChanged
  | (ArchivedName & { readonly kind: 'log-removed' })
  | (ArchivedName & ArchivedPart & { readonly kind: 'part' })
  | (ArchivedName & { readonly kind: 'part-removed'; readonly baseOffset: number })
  | ObjectDead
  | { readonly kind: 'dead-removed'; readonly object: string }

const { isWhole, orNull, objectOf } = storedChecks
const isEpoch = (value: unknown): boolean => isWhole(value) || value === -1
const isTime = (value: unknown): boolean => Number.isSafeInteger(value)

/** The members of a part, but for its base offset. */
const PART = {
  nextOffset: isWhole,
  attempt: isAttempt,
  bytes: isWhole,
  batchesBytes: isWhole,
  records: isWhole,
  firstAppendedAt: isTime,
  lastAppendedAt: isTime,
  epoch: isEpoch,
} satisfies Checks

export const isPart = objectOf({ baseOffset: isWhole, ...PART })

const VALUES = {
  log: {
    startOffset: isWhole,
    leaderEpoch: isWhole,
    upload: orNull(objectOf({ baseOffset: isWhole, attempt: isAttempt, startedAt: isWhole })),
  },
  part: PART,
  dead: { until: isWhole },
} satisfies Record<string, Checks>

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })
const NUMBER = /^\d{1,16}$/

export const archiveRecords = {
  encode(record: ArchiveRecord): StoredRecord {
    const value = valueOf(record)
    return { key: encoder.encode(keyOf(record)), value: value === null ? null : encoder.encode(JSON.stringify(value)) }
  },

  /** Throws `UnreadableRecord`. */
  decode({ key, value }: StoredRecord): ArchiveRecord {
    const text = key === null ? '' : decoder.decode(key)
    if (text.startsWith('dead/')) return deadOf(text.slice('dead/'.length), value)
    const [kind, topicId = '', ...numbers] = text.split('/')
    const [partition, baseOffset] = numbers.map(Number)
    const isNamed = isTopicId(topicId) && numbers.every((number) => NUMBER.test(number))
    if (isNamed && kind === 'log' && numbers.length === 1) {
      if (value === null) return { kind: 'log-removed', topicId, partition }
      return {
        kind,
        topicId,
        partition,
        ...(storedValue(kind, value, VALUES.log) as Omit<LogChanged, 'kind' | keyof ArchivedName>),
      }
    }
    if (isNamed && kind === 'part' && numbers.length === 2) {
      if (value === null) return { kind: 'part-removed', topicId, partition, baseOffset }
      const part = storedValue(kind, value, VALUES.part) as Omit<ArchivedPart, 'baseOffset'>
      return { kind, topicId, partition, baseOffset, ...part }
    }
    throw new UnreadableRecord(`key ${JSON.stringify(text)} is not known to this version`)
  },
}

function deadOf(object: string, value: Uint8Array | null): ArchiveRecord {
  if (readObjectName(object) === null) throw new UnreadableRecord('its key names no object')
  if (value === null) return { kind: 'dead-removed', object }
  return { kind: 'dead', object, ...(storedValue('dead', value, VALUES.dead) as Pick<ObjectDead, 'until'>) }
}

function keyOf(record: ArchiveRecord): string {
  switch (record.kind) {
    case 'log':
    case 'log-removed':
      return `log/${archivedKey(record)}`
    case 'part':
    case 'part-removed':
      return `part/${archivedKey(record)}/${record.baseOffset}`
    case 'dead':
    case 'dead-removed':
      return `dead/${record.object}`
  }
}

function valueOf(record: ArchiveRecord): object | null {
  switch (record.kind) {
    case 'log': {
      const { startOffset, leaderEpoch, upload } = record
      return { startOffset, leaderEpoch, upload }
    }
    case 'part': {
      const { kind: _, topicId: _topic, partition: _partition, baseOffset: _base, ...part } = record
      return part
    }
    case 'dead':
      return { until: record.until }
    default:
      return null
  }
}
