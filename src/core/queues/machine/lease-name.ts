// A lease name consists of a random secret followed by a hash. The hash covers the queue, the partition and the secret.
// It lets the broker detect a receipt from another queue, even after the record was acknowledged and its state was
// removed.

import { toBase32Letters } from '../../base/index.ts'
import { hashOfKey } from '../../record/index.ts'
import type { QueueState } from './queue.ts'

/** Length of the hash suffix. Each character carries 5 bits. */
const HASH_SUFFIX_CHARS = 6
const encoder = new TextEncoder()

export function buildLeaseId(queue: QueueState, partition: number, secret: string): string {
  return secret + hashSuffix(queue, partition, secret)
}

export function isLeaseForPartition(queue: QueueState, partition: number, lease: string): boolean {
  return buildLeaseId(queue, partition, lease.slice(0, -HASH_SUFFIX_CHARS)) === lease
}

function hashSuffix({ name, record }: QueueState, partition: number, secret: string): string {
  const bytes = encoder.encode([name.topicId, name.queue, record?.createdAt, partition, secret].join('/'))
  const hash = hashOfKey(bytes, 0, bytes.length)
  return toBase32Letters(Uint8Array.from({ length: HASH_SUFFIX_CHARS }, (_, i) => hash >>> (5 * i)))
}
