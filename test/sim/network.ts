// A simulated packet network that drops, duplicates, delays and reorders messages at configurable rates. A link can be
// partitioned in one direction. Partitions apply when a message is sent, so messages already in flight still arrive.

import type { SimRandom } from './random.ts'
import type { SimWorld } from './world.ts'

export interface PacketNetworkRates {
  loss: number
  repeat: number
  /** Minimum one-way delay. An exponentially distributed delay with mean `delayMsMean` is added to it. */
  delayMsMin: number
  delayMsMean: number
  /** If true, messages on one link may be reordered. */
  reorder: boolean
  /** Maximum number of in-flight messages per link. Further messages are dropped. */
  capacity: number
}

export class SimPacketNetwork<Packet> {
  rates: PacketNetworkRates
  lost = 0
  repeated = 0
  readonly #world: SimWorld
  readonly #random: SimRandom
  readonly #deliver: (from: number, to: number, packet: Packet) => void
  readonly #cuts = new Set<number>()
  readonly #links = new Map<number, { underWay: number; lastAt: number }>()

  constructor(
    world: SimWorld,
    random: SimRandom,
    rates: PacketNetworkRates,
    deliver: (from: number, to: number, packet: Packet) => void,
  ) {
    this.#world = world
    this.#random = random
    this.rates = rates
    this.#deliver = deliver
  }

  cut(from: number, to: number): void {
    this.#cuts.add(linkKey(from, to))
  }

  heal(from: number, to: number): void {
    this.#cuts.delete(linkKey(from, to))
  }

  healAll(): void {
    this.#cuts.clear()
  }

  send(from: number, to: number, packet: Packet): void {
    const lost = this.#random.chance(this.rates.loss)
    if (lost || this.#cuts.has(linkKey(from, to))) {
      this.lost++
      return
    }
    this.#carry(from, to, packet)
    if (this.#random.chance(this.rates.repeat)) {
      this.repeated++
      this.#carry(from, to, packet)
    }
  }

  #carry(from: number, to: number, packet: Packet): void {
    const { delayMsMin, delayMsMean, reorder, capacity } = this.rates
    const link = this.#linkOf(from, to)
    if (link.underWay >= capacity) {
      this.lost++
      return
    }
    let at = this.#world.now + delayMsMin + this.#random.exponential(delayMsMean)
    if (!reorder) at = Math.max(at, link.lastAt)
    link.lastAt = at
    link.underWay++
    this.#world.after(at - this.#world.now, () => {
      link.underWay--
      this.#deliver(from, to, packet)
    })
  }

  #linkOf(from: number, to: number): { underWay: number; lastAt: number } {
    let link = this.#links.get(linkKey(from, to))
    if (link === undefined) this.#links.set(linkKey(from, to), (link = { underWay: 0, lastAt: 0 }))
    return link
  }
}

function linkKey(from: number, to: number): number {
  return from * 1024 + to
}
