// Sends a key request to a partition leader on another broker and waits for its response.

import { concatBytes, isTimerLate } from '../../foundation/base/index.ts'
import type { KeyOperationResult, ProduceRefusal } from '../../data/contracts/index.ts'
import type { Codec } from '../../foundation/ports/index.ts'
import { batchBytesOf, isBatchBodyIntact, validateBatchFrame } from '../../storage/record/index.ts'
import type { LeaderLocator, PeerDataTransport, PeerResponseItem } from '../../data/forwarding/index.ts'
import type { Timers } from '../../foundation/timers/index.ts'
import { isKeyWrite, type KeyRequest } from './key-leader.ts'
import type { Cancellation } from './key-request-context.ts'

/** Extra time to wait for a response, because the leader may use the entire timeout before it responds. */
const RESPONSE_GRACE_MS = 250
/** How long to wait for the old leader's response to a write after a leader change. */
const OLD_LEADER_TIMEOUT_MS = 1_000
/** How much longer a read may wait behind other readers. A lost connection or a new leader ends that wait. */
const BACKLOG_WAIT_MS = 60_000

export interface KeyForwarderContext {
  readonly peers: PeerDataTransport
  readonly locator: LeaderLocator
  readonly timers: Timers
  readonly codec: Codec
}

/** Resolves to null if the leader was lost or replaced before it responded, or if the request was cancelled. */
export function forwardKeyRequest(
  { peers, locator, timers, codec }: KeyForwarderContext,
  to: number,
  request: KeyRequest,
  payload: readonly Uint8Array[],
  cancellation: Cancellation,
): Promise<KeyOperationResult | ProduceRefusal | null> {
  const { topicId, partition, timeoutMs, operation } = request
  return new Promise((resolve) => {
    const settle = (result: KeyOperationResult | ProduceRefusal | null): void => {
      peers.forget(id)
      timers.cancel(timer)
      locator.removeListener(listener)
      cancellation.onCancel = null
      resolve(result)
    }
    const endWith = (result: ProduceRefusal | null): void => {
      peers.sendLowPriority(to, { kind: 'end-key-request', id })
      settle(result)
    }
    const abandon = (): void => endWith(null)
    const mayBeDropped = !peers.hasResponded(to)
    const expire = (): void => {
      const isQueued = !mayBeDropped && peers.isBacklogged(to, deadlineMs - timeoutMs)
      if (isKeyWrite(operation) || !(isQueued || isTimerLate(deadlineMs, timers.nowMs()))) return abandon()
      timer = timers.at(deadlineMs + BACKLOG_WAIT_MS, { expire: () => endWith({ kind: 'busy', topic: '' }) })
    }
    const id = peers.registerRequest(to, {
      onResponse: (item, bytes) => settle(resultOf(item, bytes, codec)),
      onLost: () => settle(null),
    })
    const waitMs = operation.kind === 'read' ? (operation.wait?.ms ?? 0) : 0
    const deadlineMs = timers.nowMs() + waitMs + timeoutMs + RESPONSE_GRACE_MS
    let timer = timers.at(deadlineMs, { expire })
    const listener = {
      topicId,
      topicChanged(): void {
        const location = locator.locate(topicId, '', partition)
        if (location.kind === 'led' && location.nodeId === to) return
        if (!isKeyWrite(operation)) return abandon()
        locator.removeListener(listener)
        timers.cancel(timer)
        timer = timers.at(timers.nowMs() + OLD_LEADER_TIMEOUT_MS, { expire: abandon })
      },
    }
    locator.addListener(listener)
    cancellation.onCancel = abandon
    peers.send(to, { kind: 'key-request', id, ...request }, concatBytes(payload))
  })
}

function resultOf(item: PeerResponseItem, bytes: Uint8Array, codec: Codec): KeyOperationResult | ProduceRefusal | null {
  if (item.kind === 'refused') return item.refusal
  if (item.kind !== 'key-result') return null
  for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
    if (validateBatchFrame(bytes, at, bytes.length) !== null || !isBatchBodyIntact(bytes, at, codec)) return null
  }
  const { result } = item
  if (result.kind === 'state') return { ...result, batches: new Uint8Array(bytes) }
  if (result.kind !== 'found') return result
  return bytes.length === 0 ? null : { ...result, batch: new Uint8Array(bytes) }
}
