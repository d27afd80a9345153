// Finds the effects of a restore that an operator must know beforehand.

import { type TopicId } from '../../../foundation/base/index.ts'
import { parsePortableRecord, QUEUES_TOPIC } from '../../../cluster/metadata/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import { batchBytesOf, RecordAttribute, RecordReader } from '../../../storage/record/index.ts'
import { pushOrigin, queueRecordCodec, type QueueSettings } from '../../queues/index.ts'
import type { Manifest, PartitionBackupManifest } from './manifest.ts'

export interface StoredQueue {
  readonly topic: string
  readonly queue: string
  readonly settings: QueueSettings
}

interface LossyQueue {
  readonly topicId: TopicId
  readonly queue: string
}

interface PushTarget {
  readonly topic: string
  readonly queue: string
  /** The path and the query of the URL are left out, because they can contain secrets. */
  readonly origin: string
  readonly isPaused: boolean
}

interface OutdatedKey {
  readonly id: string
  readonly name: string
  /** What has happened to the API key between the restored point and the newest one. The restore undoes it. */
  readonly change: 'revoked' | 'rotated' | 'changed'
}

export interface RestorePreview {
  /** The records that expire as soon as they are restored. */
  readonly expiring: readonly { readonly topic: string; readonly records: number }[]
  readonly pushes: readonly PushTarget[]
  readonly outdatedKeys: readonly OutdatedKey[]
}

const decoder = new TextDecoder()

/** Collects the queues from the data files of a backup, which may arrive in any order. */
export class QueueCollector {
  readonly #codec: Codec
  readonly #topicNames: ReadonlyMap<string, string>
  /** The latest settings of each queue, by record key. */
  readonly #latest = new Map<string, { readonly offset: number; readonly queue: StoredQueue | null }>()
  /** The queues that have lost waiting jobs, by the key of their totals. */
  readonly #lossy = new Map<string, { readonly offset: number; readonly queue: LossyQueue | null }>()

  constructor({ topics }: Manifest, codec: Codec) {
    this.#codec = codec
    this.#topicNames = new Map(topics.map(({ id, name }) => [id, name]))
  }

  get queues(): StoredQueue[] {
    return [...this.#latest.keys()].sort().flatMap((key) => this.#latest.get(key)!.queue ?? [])
  }

  get lossyQueues(): LossyQueue[] {
    return [...this.#lossy.keys()].sort().flatMap((key) => this.#lossy.get(key)!.queue ?? [])
  }

  read({ topicId }: PartitionBackupManifest, bytes: Uint8Array): void {
    if (this.#topicNames.get(topicId) !== QUEUES_TOPIC) return
    const reader = new RecordReader()
    for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
      if (!reader.open(bytes, at, this.#codec)) continue
      for (let record = reader.next(); record !== null; record = reader.next()) {
        const key = record.key.subarray(record.keyStart, record.keyEnd)
        const name = decoder.decode(key)
        const { offset } = record
        if (offset < ((this.#latest.get(name) ?? this.#lossy.get(name))?.offset ?? 0)) continue
        const isTombstone = (record.attributes & RecordAttribute.tombstone) !== 0
        const value = isTombstone ? null : record.value.subarray(record.valueStart, record.valueEnd)
        if (name.startsWith('queue/')) this.#latest.set(name, { offset, queue: value && this.#decodeQueue(key, value) })
        if (!name.startsWith('totals/')) continue
        const stored = queueRecordCodec.decode({ key, value })
        const hasLost = stored.kind === 'totals' && stored.totals.lost > 0 && stored.totals.lostBy === undefined
        this.#lossy.set(name, { offset, queue: hasLost ? { topicId: stored.topicId, queue: stored.queue } : null })
      }
    }
  }

  #decodeQueue(key: Uint8Array, value: Uint8Array): StoredQueue | null {
    const record = queueRecordCodec.decode({ key, value })
    const topic = this.#topicNames.get(record.topicId)
    if (record.kind !== 'queue' || topic === undefined) return null
    return { topic, queue: record.queue, settings: record.settings }
  }
}

export function findPushTargets(queues: readonly StoredQueue[]): PushTarget[] {
  return queues.flatMap(({ topic, queue, settings: { push, paused } }) =>
    push === null ? [] : [{ topic, queue, origin: pushOrigin(push.url), isPaused: paused }],
  )
}

/** Returns the unexpired API keys of a point that differ in the newest point. */
export function findOutdatedKeys(point: Manifest, newest: Manifest, nowMs: number): OutdatedKey[] {
  const [restored, latest] = [point, newest].map(({ metadata }) =>
    metadata.map(parsePortableRecord).filter((record) => record?.kind === 'key-put'),
  )
  const latestById = new Map(latest.map((key) => [key.id, key]))
  return restored.flatMap(({ id, name, secrets, grants, expiresAt }): OutdatedKey[] => {
    const now = latestById.get(id)
    if ((expiresAt ?? Infinity) <= nowMs) return []
    if (now === undefined) return [{ id, name, change: 'revoked' }]
    if (now.secrets[0].hash !== secrets[0].hash) return [{ id, name, change: 'rotated' }]
    const isSame = now.expiresAt === expiresAt && JSON.stringify(now.grants) === JSON.stringify(grants)
    return isSame ? [] : [{ id, name, change: 'changed' }]
  })
}
