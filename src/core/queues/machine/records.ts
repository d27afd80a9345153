// The records of `__queues`: JSON under a readable key. Each holds the whole state of its key, and none depends on the order between keys,
// so compaction may keep only the latest of each.
//
//   queue/<topic id>/<queue>                     settings
//   place/<topic id>/<queue>/<partition>         how far the queue has handed out the partition
//   block/<topic id>/<queue>/<partition>/<n>     of the offsets from n × 64 on, those that were handed out and are not done
//
// Names have no slash. A record without a value removes what its key names. A member that is not known here was written by a newer version,
// and is refused.

import { isName, isTopicId } from '../../base/index.ts'
import { type Checks, type StoredRecord, storedChecks, storedValue, UnreadableRecord } from '../../machine/index.ts'
import type { HeldState, QueueName } from './commands.ts'
import type { QueueSettings } from './settings.ts'

/** Offsets of one block: few enough that an acknowledgement writes little. */
export const BLOCK_OFFSETS = 64

/** What is known of a record that was handed out and is not done. */
export interface Held {
  readonly state: HeldState
  /** Deliveries that count, also the one under way. */
  readonly attempts: number
  /** Of the delivery under way; of a dead record the one it died under, until it is copied to the dead-letter topic. */
  readonly lease: string | null
  /** What ends the lease or the wait, so long after it was set. */
  readonly timer: string | null
  readonly timerMs: number
  /** Why the latest delivery failed, where its receiver has said so. */
  readonly reason: string | null
  /** Of the record's key, where the queue keeps the order of keys. Two keys that share a hash are taken for one. */
  readonly keyHash?: number
}

/** Neighbours of which the same is known. */
export interface HeldRun extends Held {
  readonly offset: number
  readonly count: number
}

export interface QueueChanged extends QueueName {
  readonly kind: 'queue'
  readonly settings: QueueSettings
  readonly createdAt: number
}

export interface PlaceChanged extends QueueName {
  readonly kind: 'place'
  readonly partition: number
  readonly nextOffset: number
}

export interface BlockChanged extends QueueName {
  readonly kind: 'block'
  readonly partition: number
  readonly block: number
  /** Ascending. */
  readonly runs: readonly HeldRun[]
}

export type QueueRecord =
  | QueueChanged
  | PlaceChanged
  | BlockChanged
  | (QueueName & { readonly kind: 'queue-removed' })
  | (QueueName & { readonly kind: 'place-removed'; readonly partition: number })
  | (QueueName & { readonly kind: 'block-removed'; readonly partition: number; readonly block: number })

const { isWhole, isFlag, isText, orNull, optional, oneOf, listOf, objectOf } = storedChecks

const VALUES = {
  queue: {
    settings: objectOf({
      tags: listOf(isText),
      leaseMs: isWhole,
      attemptsMax: isWhole,
      backoffMs: listOf(isWhole),
      order: optional(oneOf('key')),
      deleteDone: optional(isFlag),
      deadLetter: orNull(isText),
      deadLetterExpired: optional(isFlag),
    }),
    createdAt: isWhole,
  },
  place: { nextOffset: isWhole },
  block: {
    runs: listOf(
      objectOf({
        offset: isWhole,
        count: isWhole,
        state: oneOf('ready', 'leased', 'waiting', 'dead'),
        attempts: isWhole,
        lease: orNull(isText),
        timer: orNull(isText),
        timerMs: isWhole,
        reason: orNull(isText),
        keyHash: optional(isWhole),
      }),
    ),
  },
} satisfies Record<string, Checks>

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })
const NUMBER = /^\d{1,15}$/

export const queueRecords = {
  encode(record: QueueRecord): StoredRecord {
    return { key: encoder.encode(keyOf(record)), value: valueOf(record) }
  },

  /** Throws `UnreadableRecord`. */
  decode({ key, value }: StoredRecord): QueueRecord {
    const names = key === null ? [] : decoder.decode(key).split('/')
    const [kind, topicId, queue, ...numbers] = names
    if (topicId === undefined || !isTopicId(topicId) || queue === undefined || !isName(queue)) {
      throw new UnreadableRecord('the key contains no queue name')
    }
    if (!numbers.every((number) => NUMBER.test(number)))
      throw new UnreadableRecord('the key contains no valid position')
    const [partition, block] = numbers.map(Number)
    if (kind === 'queue' && numbers.length === 0) {
      if (value === null) return { kind: 'queue-removed', topicId, queue }
      const { settings, createdAt } = parsed<QueueChanged>(kind, value)
      return { kind, topicId, queue, settings: { ...LATER_SETTINGS, ...settings }, createdAt }
    }
    if (kind === 'place' && numbers.length === 1) {
      if (value === null) return { kind: 'place-removed', topicId, queue, partition }
      return { kind, topicId, queue, partition, ...parsed<PlaceChanged>(kind, value) }
    }
    if (kind === 'block' && numbers.length === 2) {
      if (value === null) return { kind: 'block-removed', topicId, queue, partition, block }
      const { runs } = parsed<BlockChanged>(kind, value)
      if (!areWithin(runs, block)) throw new UnreadableRecord('the offset ranges do not match their block')
      return { kind, topicId, queue, partition, block, runs }
    }
    throw new UnreadableRecord(`key ${JSON.stringify(names.join('/'))} is not known to this version`)
  },
}

function keyOf(record: QueueRecord): string {
  const name = `${record.topicId}/${record.queue}`
  switch (record.kind) {
    case 'queue':
    case 'queue-removed':
      return `queue/${name}`
    case 'place':
    case 'place-removed':
      return `place/${name}/${record.partition}`
    case 'block':
    case 'block-removed':
      return `block/${name}/${record.partition}/${record.block}`
  }
}

function valueOf(record: QueueRecord): Uint8Array | null {
  switch (record.kind) {
    case 'queue-removed':
    case 'place-removed':
    case 'block-removed':
      return null
    case 'queue':
      return encoder.encode(JSON.stringify({ settings: storedSettings(record.settings), createdAt: record.createdAt }))
    case 'place':
      return encoder.encode(JSON.stringify({ nextOffset: record.nextOffset }))
    case 'block':
      return encoder.encode(JSON.stringify({ runs: record.runs }))
  }
}

const LATER_SETTINGS = { order: 'none', deleteDone: false, deadLetterExpired: false } as const

/** Members that came later are written where they are used: brokers of the feature level before read the others. */
function storedSettings({ order, deleteDone, deadLetterExpired, ...settings }: QueueSettings): object {
  return {
    ...settings,
    ...(order === 'none' ? null : { order }),
    ...(deleteDone ? { deleteDone } : null),
    ...(deadLetterExpired ? { deadLetterExpired } : null),
  }
}

function areWithin(runs: readonly HeldRun[], block: number): boolean {
  let end = block * BLOCK_OFFSETS
  const blockEnd = end + BLOCK_OFFSETS
  for (const { offset, count } of runs) {
    if (offset < end || count === 0) return false
    end = offset + count
  }
  return end <= blockEnd
}

type KeyMembers = 'kind' | 'topicId' | 'queue' | 'partition' | 'block'

function parsed<Rec>(kind: keyof typeof VALUES, bytes: Uint8Array): Omit<Rec, KeyMembers> {
  return storedValue(kind, bytes, VALUES[kind]) as Omit<Rec, KeyMembers>
}
