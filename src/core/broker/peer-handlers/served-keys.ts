// Handles Idempotency-Key requests from other brokers: locks and unlocks a key, and reports the records that the
// partitions led by this broker store under it.

import { limits } from '../../base/index.ts'
import { heldBy, type KeysUnderWay } from '../../produce/index.ts'
import type { ProduceRefusal, HeldPart } from '../../contracts/index.ts'
import type { TopicRoutes } from '../../replicas/index.ts'
import type { AskKeyItem, HeldKeyPart, HoldKeyItem, PlacePeers } from '../../remote/index.ts'

export interface ServedKeysContext {
  readonly peers: PlacePeers
  readonly routes: TopicRoutes
  readonly keysUnderWay: KeysUnderWay
  /** Returns true between the end of startup and the start of shutdown. */
  isReady(): boolean
  readonly onFailure: (error: unknown) => void
}

/** A lock on an idempotency key, either requested or granted. */
interface Turn {
  release: (() => void) | null
  isOver: boolean
}

const NOT_LED: ProduceRefusal = { kind: 'not-leader', topic: '', leader: null }

export class ServedKeys {
  readonly #context: ServedKeysContext
  /** The key locks, keyed by broker id and then by request id. */
  readonly #turns = new Map<number, Map<number, Turn>>()

  constructor(context: ServedKeysContext) {
    this.#context = context
  }

  hold(from: number, { id, topicId, partition, keyHash, partitionCount }: HoldKeyItem): void {
    const { peers, routes, keysUnderWay } = this.#context
    const route = this.#context.isReady() ? routes.route(topicId) : null
    const isSame = routes.image.topicById(topicId)?.nextPartition === partitionCount
    const isLed = isSame && (route?.replica(partition) ?? null) !== null
    let turns = this.#turns.get(from)
    if (turns === undefined) this.#turns.set(from, (turns = new Map()))
    if (!isLed || turns.has(id)) return peers.send(from, { kind: 'refused', id, refusal: NOT_LED })
    if (turns.size >= limits.PLACE_PIPES_MAX) {
      return peers.send(from, { kind: 'refused', id, refusal: { kind: 'busy', topic: '' } })
    }
    const turn: Turn = { release: null, isOver: false }
    turns.set(id, turn)
    void keysUnderWay.enter(topicId, Uint8Array.fromHex(keyHash)).then((release) => {
      // The requester cancelled while it was waiting for the lock.
      if (turn.isOver) return release()
      turn.release = release
      peers.send(from, { kind: 'key-held', id })
    })
  }

  free(from: number, id: number): void {
    const turns = this.#turns.get(from)
    const turn = turns?.get(id)
    if (turns === undefined || turn === undefined) return
    turns.delete(id)
    if (turns.size === 0) this.#turns.delete(from)
    turn.isOver = true
    turn.release?.()
  }

  tell(from: number, item: AskKeyItem): void {
    void this.#tell(from, item).catch(this.#context.onFailure)
  }

  lost(from: number): void {
    for (const id of [...(this.#turns.get(from)?.keys() ?? [])]) this.free(from, id)
  }

  async #tell(from: number, { id, topicId, keyHash }: AskKeyItem): Promise<void> {
    const { peers, routes } = this.#context
    const route = this.#context.isReady() ? routes.route(topicId) : null
    const held = route === null ? NOT_LED : await heldBy(route.replicas, Uint8Array.fromHex(keyHash))
    if ('kind' in held || route === null) {
      return peers.send(from, { kind: 'refused', id, refusal: 'kind' in held ? held : NOT_LED })
    }
    if (held.reduce((sum, { held: { ranges } }) => sum + ranges.length, 0) > limits.PLACE_KEY_RANGES_MAX) {
      return peers.send(from, { kind: 'refused', id, refusal: { kind: 'busy', topic: route.topic.name } })
    }
    const partitions = route.replicas.filter(({ isRemoved }) => !isRemoved).map(({ partition }) => partition)
    peers.send(from, { kind: 'key-told', id, partitions, held: held.map(toldOf) })
  }
}

function toldOf({ partition, held, firstAppendedMs }: HeldPart): HeldKeyPart {
  const { partitionCount, nextOrdinal } = held
  const ranges = held.ranges.map((range) => ({ ...range, digest: String(range.digest) }))
  return { partition, partitionCount, nextOrdinal, firstAppendedMs: Math.floor(firstAppendedMs), ranges }
}
