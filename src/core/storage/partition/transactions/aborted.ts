// Tracks aborted transactions whose records may still be in the log, indexed by producer id and epoch. Each transaction
// takes only about 16 bytes, because successive transactions reuse a producer id with the next epoch. Readers look up
// every transactional batch in this index.

/**
 * The aborted transactions of one producer, in ascending epoch order. Only the first `count` elements of each array are
 * in use.
 */
interface Epochs {
  epochs: Uint32Array
  /** The offsets of the abort markers. */
  markers: Float64Array
  count: number
}

/** The epoch and marker offset of each aborted transaction of one producer. */
export interface AbortedTransactionsSnapshot {
  readonly producerId: number
  readonly epochs: Uint32Array
  readonly markers: Float64Array
}

export class AbortedTransactions {
  readonly #byId = new Map<number, Epochs>()
  count = 0

  has(producerId: number, producerEpoch: number): boolean {
    const known = this.#byId.get(producerId)
    if (known === undefined) return false
    const at = findEpochIndex(known, producerEpoch)
    return at < known.count && known.epochs[at] === producerEpoch
  }

  add(producerId: number, producerEpoch: number, markerOffset: number): void {
    let known = this.#byId.get(producerId)
    if (known === undefined) {
      known = { epochs: new Uint32Array(1), markers: new Float64Array(1), count: 0 }
      this.#byId.set(producerId, known)
    }
    const at = findEpochIndex(known, producerEpoch)
    if (at < known.count && known.epochs[at] === producerEpoch) return
    if (known.count === known.epochs.length) resize(known, Math.ceil(known.count * 1.5) + 1)
    known.epochs.copyWithin(at + 1, at, known.count)
    known.markers.copyWithin(at + 1, at, known.count)
    known.epochs[at] = producerEpoch
    known.markers[at] = markerOffset
    known.count++
    this.count++
  }

  /** Removes the transactions whose marker is below `offset`, because none of their records remain. */
  forgetBelow(offset: number): void {
    for (const [producerId, known] of this.#byId) {
      let retained = 0
      for (let at = 0; at < known.count; at++) {
        if (known.markers[at] < offset) continue
        known.epochs[retained] = known.epochs[at]
        known.markers[retained++] = known.markers[at]
      }
      if (retained === known.count) continue
      this.count -= known.count - retained
      known.count = retained
      if (retained === 0) this.#byId.delete(producerId)
      else if (retained < known.epochs.length / 4) resize(known, retained)
    }
  }

  /** Returns a copy of the current entries. */
  capture(): AbortedTransactionsSnapshot[] {
    return Array.from(this.#byId, ([producerId, { epochs, markers, count }]) => {
      return { producerId, epochs: epochs.slice(0, count), markers: markers.slice(0, count) }
    })
  }
}

/** Returns the index of `epoch`, or its insertion point. A new highest epoch takes a fast path. */
function findEpochIndex({ epochs, count }: Epochs, epoch: number): number {
  if (count === 0 || epoch > epochs[count - 1]) return count
  let low = 0
  let high = count
  while (low < high) {
    const middle = (low + high) >>> 1
    if (epochs[middle] < epoch) low = middle + 1
    else high = middle
  }
  return low
}

function resize(known: Epochs, capacity: number): void {
  const epochs = new Uint32Array(capacity)
  const markers = new Float64Array(capacity)
  epochs.set(known.epochs.subarray(0, known.count))
  markers.set(known.markers.subarray(0, known.count))
  known.epochs = epochs
  known.markers = markers
}
