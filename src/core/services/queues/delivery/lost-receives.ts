// Releases the jobs of receive requests whose responses did not arrive. The broker cannot tell a lost response from a
// crash, but a living worker can. It gives each request an id, which becomes part of the replicated names of its leases,
// and later names the requests that have failed.
//
// Invariant: a receiver names a request only if it will never start a job of its response. The release therefore uses no
// attempt, and starts no job twice.

import { isBugInjected } from '../../../foundation/base/index.ts'
import type { DeliveryReceipt } from '../machine/commands.ts'
import { isLeaseOfRequest } from '../machine/state/lease-name.ts'
import type { QueueState } from '../machine/state/queue.ts'
import type { QueueOperations } from '../queue-operations.ts'
import type { QueueServiceRefusal } from '../requests.ts'

const REMEMBERED_IDS_MAX = 4_096

export class LostReceives {
  readonly #coordinator: QueueOperations
  /** Oldest first. A request can be delayed until after the one that reports its loss. */
  readonly #ids = new Set<string>()

  constructor(coordinator: QueueOperations) {
    this.#coordinator = coordinator
  }

  /** Whether the receiver has already given this request up, so that it must get no job. */
  has(id: string | undefined): boolean {
    return id !== undefined && this.#ids.has(id)
  }

  /** Resolves to null once the release is committed. End the waiting requests with these ids first. */
  async release(queue: QueueState, ids: readonly string[]): Promise<QueueServiceRefusal | null> {
    for (const id of ids) this.#ids.add(id)
    for (const id of this.#ids.values().take(Math.max(0, this.#ids.size - REMEMBERED_IDS_MAX))) this.#ids.delete(id)
    let receipts = [...receiptsOfRequests(queue, ids)]
    // Even an empty command is submitted, because a coordinator that has been replaced may not know the leases.
    do {
      const settling = { timer: ids[0], receipts, settlement: { kind: 'release' } } as const
      const reply = await this.#coordinator.submit({ kind: 'settle', ...queue.name, ...settling })
      if (reply.kind !== 'settled') return reply
      receipts = receipts.slice(reply.count)
    } while (receipts.length > 0)
    return null
  }
}

/** A lease that nobody has extended has a timer with its own name. */
function* receiptsOfRequests({ timers }: QueueState, ids: readonly string[]): Generator<DeliveryReceipt> {
  if (NARU_INJECT_BUGS && isBugInjected('keep-lost-jobs')) return
  const releasesAll = NARU_INJECT_BUGS && isBugInjected('release-seen-jobs')
  for (const [lease, { blocks }] of timers) {
    if (!releasesAll && !ids.some((id) => isLeaseOfRequest(lease, id))) continue
    for (const { partition, runs } of blocks.keys())
      for (const { timer, offset, count } of runs)
        if (timer === lease) for (let i = 0; i < count; i++) yield { partition, offset: offset + i, lease }
  }
}
