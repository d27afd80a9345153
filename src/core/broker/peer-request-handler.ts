// Dispatches requests from other brokers: appends, streaming fetches, trims and Idempotency-Key lookups for local
// partitions, and commands for local coordinators.

import { isInternalName, limits } from '../foundation/base/index.ts'
import { RemoteCommandHandler, type RemoteCommandHandlerContext } from '../services/coordinator/index.ts'
import { type FetchService, LargeBatchHeaders, RemoteFetchHandler } from '../data/fetch/index.ts'
import type { KeyService } from '../services/keys/index.ts'
import type { FetchWaitManager, FetchRefusal, TrimResult } from '../data/contracts/index.ts'
import type { ReadableReplica } from '../data/replicas/index.ts'
import type {
  PeerRequestItem,
  PeerOpenFetchRequest,
  PeerTrimRequest,
  PeerRequestServer,
} from '../data/forwarding/index.ts'
import {
  RemoteAppendHandler,
  type RemoteAppendHandlerContext,
  RemoteKeyHandler,
  type RemoteKeyHandlerContext,
} from '../data/produce/index.ts'

export interface PeerRequestHandlerContext
  extends RemoteAppendHandlerContext, RemoteKeyHandlerContext, RemoteCommandHandlerContext {
  readonly waiting: FetchWaitManager
  /** The memory for the batches that other brokers have forwarded. */
  readonly appendBytesMax: number
  readonly fetchPath: Pick<FetchService, 'trimLocal'>
  readonly keyLeader: KeyService['leader']
  readonly yieldToEventLoop: (run: () => void) => void
}

export class PeerRequestHandler implements PeerRequestServer {
  readonly #context: PeerRequestHandlerContext
  readonly #appends: RemoteAppendHandler
  readonly #keys: RemoteKeyHandler
  readonly #commands: RemoteCommandHandler
  /** The open streaming fetches, keyed by broker id and then by request id. */
  readonly #reads = new Map<number, Map<number, RemoteFetchHandler>>()
  readonly #largeHeaders = new LargeBatchHeaders()

  constructor(context: PeerRequestHandlerContext) {
    this.#context = context
    this.#appends = new RemoteAppendHandler(context, context.appendBytesMax)
    this.#keys = new RemoteKeyHandler(context)
    this.#commands = new RemoteCommandHandler(context)
  }

  get readCount(): number {
    return this.readCounts.reduce((sum, count) => sum + count, 0)
  }

  get readCounts(): number[] {
    return Array.from(this.#reads.values(), ({ size }) => size)
  }

  get produceCounts(): number[] {
    return [...this.#appends.pipeCounts, ...this.#keys.lockCounts]
  }

  /** Total size of the forwarded batches that have not received a response yet. */
  get usedBytes(): number {
    return this.#appends.usedBytes
  }

  get limitBytes(): number {
    return this.#context.appendBytesMax
  }

  get commandBytes(): number {
    return this.#commands.usedBytes
  }

  handleRequest(from: number, item: PeerRequestItem, bytes: Uint8Array): void {
    switch (item.kind) {
      case 'append':
        return this.#appends.handleAppend(from, item, bytes)
      case 'end-pipe':
        return this.#appends.endPipe(from, item.pipe)
      case 'open':
        return this.#open(from, item)
      case 'grant':
        return this.#reads.get(from)?.get(item.id)?.grant(item.bytes)
      case 'seek':
        return this.#reads.get(from)?.get(item.id)?.seek(item)
      case 'end':
        return this.#reads.get(from)?.get(item.id)?.end()
      case 'trim':
        return void this.#trim(from, item).catch(this.#context.onFailure)
      case 'hold-key':
        return this.#keys.lock(from, item)
      case 'free-key':
        return this.#keys.unlock(from, item.id)
      case 'ask-record-keys':
        return void this.#keys.lookUpRecordKeys(from, item).catch(this.#context.onFailure)
      case 'ask-key':
        return this.#keys.handleLookup(from, item)
      case 'key-request':
        return this.#context.keyLeader.handleRequest(from, item, bytes)
      case 'end-key-request':
        return this.#context.keyLeader.cancel(from, item.id)
      case 'ask-status': {
        const replicas = this.#context.routes.route(item.topicId)?.replicas ?? []
        const partitions = replicas.map(({ partition, status }) => ({ partition, ...status }))
        return this.#context.peers.send(from, { kind: 'status-told', id: item.id, partitions })
      }
      case 'command':
        return this.#commands.handleCommand(from, item, bytes)
    }
  }

  onPeerLost(from: number): void {
    this.#appends.onPeerLost(from)
    this.#keys.onPeerLost(from)
    this.#context.keyLeader.onPeerLost(from)
    for (const read of [...(this.#reads.get(from)?.values() ?? [])]) read.end()
  }

  #open(from: number, item: PeerOpenFetchRequest): void {
    const { peers, waiting, routes, yieldToEventLoop, onFailure } = this.#context
    const reads = this.#reads.get(from) ?? new Map<number, RemoteFetchHandler>()
    const topic = this.#context.isReady() ? routes.image.topicById(item.topicId) : null
    const replica = topic === null ? null : this.#replicaFor(item)
    if (topic === null || replica === null || reads.size >= limits.PLACE_READS_MAX) {
      const refusal: FetchRefusal =
        topic === null || replica === null
          ? { kind: 'not-leader', topic: '', leader: null }
          : { kind: 'busy', topic: topic.name }
      return peers.send(from, { kind: 'stopped', id: item.id, turn: 0, offset: null, refusal })
    }
    const onEnd = (read: RemoteFetchHandler): void => {
      reads.delete(read.id)
      if (reads.size === 0) this.#reads.delete(from)
    }
    const read = new RemoteFetchHandler(
      { peers, waiting, largeHeaders: this.#largeHeaders, yieldToEventLoop, onEnd, onFailure },
      from,
      topic,
      replica,
      item,
    )
    reads.set(item.id, read)
    this.#reads.set(from, reads)
    read.start(item.resumes && reads.get(item.resumes.id))
  }

  #replicaFor({ topicId, partition, isNearest }: PeerOpenFetchRequest): ReadableReplica | null {
    const { routes } = this.#context
    return routes.route(topicId)?.replica(partition) ?? (isNearest ? routes.followerReplica(topicId, partition) : null)
  }

  async #trim(from: number, { id, topicId, partition, beforeOffset }: PeerTrimRequest): Promise<void> {
    await this.#context.routes.whenOpen(this.#context.routes.image.topicById(topicId))
    const { peers, fetchPath, routes } = this.#context
    const route = this.#context.isReady() ? routes.route(topicId) : null
    const trimmed: FetchRefusal | TrimResult =
      route === null || !route.has(partition) || isInternalName(route.topic.name)
        ? { kind: 'not-leader', topic: '', leader: null }
        : await fetchPath.trimLocal(route, partition, beforeOffset)
    if ('kind' in trimmed) return peers.send(from, { kind: 'stopped', id, turn: 0, offset: null, refusal: trimmed })
    peers.send(from, { kind: 'trimmed', id, ...trimmed })
  }
}
