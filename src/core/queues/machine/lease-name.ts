// Names of leases: letters that nobody can guess, and a mark of the queue and partition. By the mark a receipt of another queue is told
// apart where nothing is known of the record any more, since it is done.

import { letters } from '../../base/index.ts'
import { hashOfKey } from '../../record/index.ts'
import type { Queue } from './queue.ts'

/** Of 5 bits each. */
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
