// Runs key requests on the partitions that this broker leads, for its own clients and for other brokers.

import { limits, type MemoryReservation, schema, WeightedSemaphore } from '../../foundation/base/index.ts'
import type { KeyOperationResult, ProduceRefusal, UnreservedKeyResult } from '../../data/contracts/index.ts'
import { InvalidPeerMessageError } from '../../foundation/ports/index.ts'
import { isForwardableBatch, type ProduceSessionDependencies } from '../../data/produce/index.ts'
import { isControlBatch } from '../../storage/record/index.ts'
import type { PeerDataTransport, PeerKeyRequest } from '../../data/forwarding/index.ts'
import type { Replica } from '../../data/replicas/index.ts'
import { Cancellation, type KeyLeaderDependencies, KeyRequestContext } from './key-request-context.ts'
import { insertKeys, readKey, writeKey } from './leader-operations.ts'
import { readStatePage } from './state-page.ts'

/** The approximate memory of a request apart from its payload. */
const REQUEST_OVERHEAD_BYTES = 1024
/** A result up to this size is cheap to read again, so it is returned although its reader has reserved less. */
const UNRESERVED_BYTES_MAX = 512 * 1024
const isKeyList = schema.listOf(schema.isString)

export type KeyRequest = Omit<PeerKeyRequest, 'kind' | 'id'>

type KeyResponse = KeyOperationResult | ProduceRefusal

export function isKeyWrite({ kind }: KeyRequest['operation']): boolean {
  return kind === 'write' || kind === 'insert'
}

export interface KeyLeaderContext extends KeyLeaderDependencies {
  readonly peers: PeerDataTransport
  readonly host: Pick<ProduceSessionDependencies, 'appendRefusal' | 'codec'>
  /** The memory for the requests that other brokers have forwarded. */
  readonly forwardedBytesMax: number
  /** Whether the broker is ready, or is letting requests finish before it closes. */
  isServing(): boolean
  readonly onFailure: (error: unknown) => void
}

export class KeyLeader {
  readonly #context: KeyLeaderContext
  readonly #budget: WeightedSemaphore
  /** The running requests of other brokers, by broker id and then by request id. */
  readonly #forwarded = new Map<number, Map<number, Cancellation>>()

  constructor(context: KeyLeaderContext) {
    this.#context = context
    this.#budget = new WeightedSemaphore('key requests forwarded here', context.forwardedBytesMax)
  }

  /** Runs a request. `key` and `batch` are the two parts of its payload. */
  run(
    request: KeyRequest,
    key: Uint8Array,
    batch: Uint8Array,
    cancellation: Cancellation,
  ): KeyResponse | Promise<KeyResponse> {
    const likelyBytes = request.reservedBytes === undefined ? 0 : this.#estimateResultBytes(request, key)
    return unreservedResult(request, likelyBytes) ?? this.#run(request, key, batch, cancellation)
  }

  #run(
    { topicId, partition, timeoutMs, operation }: KeyRequest,
    key: Uint8Array,
    batch: Uint8Array,
    cancellation: Cancellation,
  ): KeyResponse | Promise<KeyResponse> {
    const { routes, timers, host, waiting } = this.#context
    // A long poll would return at once, so it waits for the next leader instead.
    if (waiting.isClosing && operation.kind === 'read' && operation.wait !== null) return { kind: 'closing' }
    const route = this.#context.isServing() ? routes.route(topicId) : null
    const replica = route?.replica(partition) ?? null
    if (route === null || replica === null) return { kind: 'not-leader', topic: '', leader: null }
    const nowMs = timers.nowMs()
    const waitMs = operation.kind === 'read' ? (operation.wait?.ms ?? 0) : 0
    const context = new KeyRequestContext(this.#context, route, replica, nowMs + waitMs + timeoutMs, cancellation)
    switch (operation.kind) {
      case 'read':
        return readKey(context, key, operation.wait && { ...operation.wait, untilMs: nowMs + waitMs })
      case 'write':
        return (
          route.acksRefusal('all', partition) ??
          host.appendRefusal(replica) ??
          writeKey(context, key, operation.condition, batch, timeoutMs)
        )
      case 'insert':
        return (
          route.acksRefusal('all', partition) ?? host.appendRefusal(replica) ?? insertKeys(context, batch, timeoutMs)
        )
      case 'state': {
        const keys = operation.isFiltered ? decodeKeyFilter(key) : null
        return readStatePage(context, { ...operation, keys })
      }
    }
  }

  handleRequest(from: number, request: PeerKeyRequest, bytes: Uint8Array): void {
    const { peers, host, onFailure } = this.#context
    const { id, keyBytes, operation } = request
    const batch = bytes.subarray(keyBytes)
    if (isKeyWrite(operation) && !(isForwardableBatch(batch, host) && !isControlBatch(batch, 0)))
      throw new InvalidPeerMessageError('a forwarded batch is incomplete or corrupt')
    const running = this.#forwarded.get(from) ?? new Map<number, Cancellation>()
    if (running.has(id)) return
    const cancellation = new Cancellation()
    const weight = bytes.length + REQUEST_OVERHEAD_BYTES
    const key = bytes.slice(0, keyBytes)
    if (operation.kind === 'state' && operation.isFiltered) decodeKeyFilter(key)
    const refuse = (): void => peers.send(from, { kind: 'refused', id, refusal: { kind: 'busy', topic: '' } })
    if (!this.#budget.tryTake(weight)) return refuse()
    this.#forwarded.set(from, running.set(id, cancellation))
    const memory = peers.reserve(from, request.topicId)
    const serve = async (): Promise<void> => {
      const result = await this.run(request, key, batch, cancellation)
      const bytes = result.kind === 'found' ? result.batch.length : result.kind === 'state' ? result.batches.length : 0
      const unreserved = unreservedResult(request, bytes)
      if (unreserved !== null) return this.#respond(from, id, unreserved, memory)
      if (memory.tryGrow(bytes)) return this.#respond(from, id, result, memory.split(bytes))
      // Only a read returns records, so the request can run again. Its result must not be kept during the wait.
      return serveInTurn(bytes)
    }
    const serveInTurn = async (bytes: number): Promise<void> => {
      if (!(await memory.wait(bytes, () => cancellation.isCancelled))) return refuse()
      await this.#context.yieldToEventLoop()
      return serve()
    }
    const likelyBytes = this.#estimateResultBytes(request, key)
    const needsTurn = likelyBytes > limits.PLACE_CREDIT_BYTES_MAX && unreservedResult(request, likelyBytes) === null
    const serving = needsTurn ? serveInTurn(likelyBytes) : serve()
    serving.catch(onFailure).finally(() => {
      running.delete(id)
      memory.release()
      this.#budget.release(weight)
    })
  }

  /** Estimates the size of a record that a request would return at once. It is 0 for a write or a wait for a change. */
  #estimateResultBytes({ topicId, partition, operation }: KeyRequest, key: Uint8Array): number {
    const replica = this.#context.routes.route(topicId)?.replica(partition)
    if (!replica) return 0
    if (operation.kind === 'state') return bytesAt(replica, Math.max(operation.from, replica.startOffset))
    if (operation.kind !== 'read' || operation.wait?.ifNoneMatch) return 0
    const index = replica.keyIndex
    const entry = index?.find(key)
    return entry && index!.isLive(entry) ? bytesAt(replica, entry.offset) : 0
  }

  cancel(from: number, id: number): void {
    this.#forwarded.get(from)?.get(id)?.cancel()
  }

  onPeerLost(from: number): void {
    for (const cancellation of this.#forwarded.get(from)?.values() ?? []) cancellation.cancel()
    this.#forwarded.delete(from)
  }

  #respond(to: number, id: number, result: KeyResponse, memory: MemoryReservation): void {
    const { peers } = this.#context
    switch (result.kind) {
      case 'found': {
        const { batch, ...found } = result
        return peers.send(to, { kind: 'key-result', id, result: found }, batch, memory)
      }
      case 'state': {
        const { batches, ...page } = result
        return peers.send(to, { kind: 'key-result', id, result: page }, batches, memory)
      }
      case 'absent':
      case 'written':
      case 'unreserved':
        return peers.send(to, { kind: 'key-result', id, result })
      default:
        return peers.send(to, { kind: 'refused', id, refusal: result })
    }
  }
}

function bytesAt(replica: Replica, offset: number): number {
  return replica.bytesBetween(offset, offset + 1)
}

function unreservedResult({ reservedBytes = Infinity }: KeyRequest, bytes: number): UnreservedKeyResult | null {
  return bytes > Math.max(reservedBytes, UNRESERVED_BYTES_MAX) ? { kind: 'unreserved', bytes } : null
}

/** Decodes the key filter of a state request, which is a JSON array in the payload. */
function decodeKeyFilter(bytes: Uint8Array): readonly string[] {
  const keys = schema.parseJson(bytes)
  if (!isKeyList(keys)) throw new InvalidPeerMessageError('the key filter is invalid')
  return keys
}
