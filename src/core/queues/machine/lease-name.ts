// A lease name consists of a random secret and a hash of the queue, the partition and that secret. The hash identifies
// a receipt from another queue even after the record was acknowledged and its state removed.

import { letters } from '../../base/index.ts'
import { hashOfKey } from '../../record/index.ts'
import type { Queue } from './queue.ts'

/** Length of the hash suffix. Each character carries 5 bits. */
const MARK_CHARS = 6
const encoder = new TextEncoder()

export function markedLease(queue: Queue, partition: number, secret: string): string {
  return secret + markOf(queue, partition, secret)
}

export function isLeaseOf(queue: Queue, partition: number, lease: string): boolean {
  return markedLease(queue, partition, lease.slice(0, -MARK_CHARS)) === lease
}

function markOf({ name, record }: Queue, partition: number, secret: string): string {
  const bytes = encoder.encode([name.topicId, name.queue, record?.createdAt, partition, secret].join('/'))
  const hash = hashOfKey(bytes, 0, bytes.length)
  return letters(Uint8Array.from({ length: MARK_CHARS }, (_, i) => hash >>> (5 * i)))
}
