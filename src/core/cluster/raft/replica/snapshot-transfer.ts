// Transfers the payload of a snapshot that an `install` message offers. The follower pulls one chunk at a time, so the
// sender keeps no transfer state. A lost chunk is requested again when the leader repeats its offer.
//
//   leader ── install (control) ──► follower
//          ◄── want (bulk) ───────    u8 1 · u64 index · u64 term · u64 from
//          ── chunk (bulk) ──────►    u8 2 · u64 index · u64 term · u64 from · u64 total bytes · bytes
//
// The state machine receives the `install` only after the snapshot is complete, verified and synced.

import { readU64, writeU64 } from '../../../foundation/base/index.ts'
import type { EventLogger, Peer, PeerNetwork } from '../../../foundation/ports/index.ts'
import type { RaftLogPosition } from '../driver/storage.ts'
import type { RaftStore } from '../driver/store.ts'
import type { RaftMessageOf } from '../messages/message.ts'

const WANT = 1
const CHUNK = 2
const WANT_BYTES = 25
const CHUNK_HEAD_BYTES = 33
const CHUNK_BYTES_MAX = 200 * 1024

interface Receiving {
  message: RaftMessageOf<'install'>
  receivedBytes: number
  isVerifying: boolean
}

export interface SnapshotTransferDeps {
  readonly store: RaftStore
  readonly peers: PeerNetwork
  readonly events: EventLogger
  /** Called when the snapshot that `message` offered has been received and verified. */
  readonly onReceived: (message: RaftMessageOf<'install'>) => void
  readonly onFailed: (error: unknown) => void
  readonly onSent: (to: Peer, outcome: 'progressing' | 'failed') => void
}

export class SnapshotTransfer {
  readonly #dependencies: SnapshotTransferDeps
  #receiving: Receiving | null = null

  constructor(dependencies: SnapshotTransferDeps) {
    this.#dependencies = dependencies
  }

  onOffer(message: RaftMessageOf<'install'>, from: number): void {
    const known = this.#receiving
    if (known !== null && isSame(known.message.head, message.head)) {
      known.message = message
    } else {
      if (known?.isVerifying === true) return
      this.#dependencies.store.beginReceiving(message.head)
      this.#receiving = { message, receivedBytes: 0, isVerifying: false }
    }
    this.#requestChunk(from)
  }

  onMessage(from: Peer, bytes: Uint8Array): void {
    if (bytes.length < WANT_BYTES) return
    const position = { index: readU64(bytes, 1), term: readU64(bytes, 9) }
    const at = readU64(bytes, 17)
    if (bytes[0] === WANT && bytes.length === WANT_BYTES) this.#sendChunk(from, position, at)
    if (bytes[0] === CHUNK && bytes.length >= CHUNK_HEAD_BYTES) {
      this.#receiveChunk(from, position, at, readU64(bytes, 25), bytes.subarray(CHUNK_HEAD_BYTES))
    }
  }

  #sendChunk(to: Peer, position: RaftLogPosition, from: number): void {
    const { store, peers, onSent } = this.#dependencies
    const chunk = store.snapshotChunk(position, from, CHUNK_BYTES_MAX)
    if (chunk === null) return onSent(to, 'failed')
    const head = encodeHeader(CHUNK, CHUNK_HEAD_BYTES, position, from)
    writeU64(head, 25, chunk.bytesTotal)
    onSent(to, peers.send(to.nodeId, 'bulk', 'snapshot', [head, chunk.bytes]) ? 'progressing' : 'failed')
  }

  #receiveChunk(from: Peer, position: RaftLogPosition, at: number, bytesTotal: number, bytes: Uint8Array): void {
    const receiving = this.#receiving
    if (receiving === null || receiving.isVerifying || !isSame(receiving.message.head, position)) return
    if (at !== receiving.receivedBytes || at + bytes.length > bytesTotal || bytes.length === 0) return
    if (!this.#dependencies.store.receive(at, bytes)) {
      this.#receiving = null
      return
    }
    receiving.receivedBytes += bytes.length
    if (receiving.receivedBytes < bytesTotal) return this.#requestChunk(from.nodeId)
    receiving.isVerifying = true
    this.#verify(receiving).catch(this.#dependencies.onFailed)
  }

  async #verify(receiving: Receiving): Promise<void> {
    const { store, events, onReceived } = this.#dependencies
    const { head } = receiving.message
    const isIntact = await store.verifyReceived(head)
    this.#receiving = null
    if (isIntact) onReceived(receiving.message)
    else events.warn('snapshot-received-damaged', { index: head.index, term: head.term })
  }

  #requestChunk(nodeId: number): void {
    const { message, receivedBytes, isVerifying } = this.#receiving!
    if (isVerifying) return
    this.#dependencies.peers.send(nodeId, 'bulk', 'snapshot', [
      encodeHeader(WANT, WANT_BYTES, message.head, receivedBytes),
    ])
  }
}

function isSame(a: RaftLogPosition, b: RaftLogPosition): boolean {
  return a.index === b.index && a.term === b.term
}

function encodeHeader(kind: number, length: number, { index, term }: RaftLogPosition, from: number): Uint8Array {
  const head = new Uint8Array(length)
  head[0] = kind
  writeU64(head, 1, index)
  writeU64(head, 9, term)
  writeU64(head, 17, from)
  return head
}
