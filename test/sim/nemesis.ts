// Fault scheduling shared by the Raft, quorum and cluster simulations. The order of the random draws is part of each
// seed's history, so changing it invalidates the seeds that the tests pin.

import { loseAllUnsynced, type PowerLossPolicy, randomPowerLossPolicy } from './disk.ts'
import { SimRandom } from './random.ts'
import type { SimWorld } from './world.ts'

interface FaultSchedule<Fault> {
  readonly seed: number
  /** The enabled faults and their weights. */
  readonly faults: ReadonlyMap<Fault, number>
  /** Mean interval between two faults. */
  readonly faultMsMean: number
  /** Mean time until a fault is healed. */
  readonly healMsMean: number
}

/** One direction of the connection between two nodes. */
type Link = readonly [from: number, to: number]

interface FaultyNetwork {
  cut(from: number, to: number): void
  heal(from: number, to: number): void
}

interface NemesisOptions<Fault> {
  readonly world: SimWorld
  readonly schedule: FaultSchedule<Fault>
  readonly network: FaultyNetwork
  readonly trace: (line: string) => void
}

/** Injects weighted random faults at random intervals, counts them, and heals each after a random delay. */
export abstract class Nemesis<Fault extends string> {
  readonly counts = new Map<Fault, number>()
  protected readonly random: SimRandom
  readonly #options: NemesisOptions<Fault>
  readonly #pendingHeals = new Set<() => void>()
  #state: 'injecting' | 'healing' | 'stopped' = 'injecting'

  constructor(options: NemesisOptions<Fault>) {
    this.#options = options
    this.random = new SimRandom(options.schedule.seed, 'nemesis')
    if (options.schedule.faults.size > 0) this.#scheduleNextFault()
  }

  /** Stops injecting and healing faults. Active faults remain until the caller heals them. */
  stop(): void {
    this.#state = 'stopped'
  }

  /** Stops injecting faults and heals all active faults immediately. */
  heal(): void {
    this.#state = 'healing'
    for (const heal of [...this.#pendingHeals]) heal()
  }

  protected get isStopped(): boolean {
    return this.#state === 'stopped'
  }

  /** Injects one fault. Returns false if the fault does not apply in the current state. */
  protected abstract inject(fault: Fault): boolean

  /** Schedules `heal` to run once, after a random delay or when all faults are healed. */
  protected healLater(heal: () => void, meanMs = this.#options.schedule.healMsMean): true {
    const once = (): void => {
      if (this.#pendingHeals.delete(once) && !this.isStopped) heal()
    }
    this.#pendingHeals.add(once)
    this.#options.world.after(this.random.exponential(meanMs), once)
    return true
  }

  /** Cuts the links and heals them later. Returns false if there are none. */
  protected cut(links: readonly Link[], meanMs?: number): boolean {
    const { network, trace } = this.#options
    if (links.length === 0) return false
    trace(`cut ${links.map(([from, to]) => `${from}>${to}`).join(' ')}`)
    for (const [from, to] of links) network.cut(from, to)
    return this.healLater(() => {
      for (const [from, to] of links) network.heal(from, to)
    }, meanMs)
  }

  /** Isolates `victim`, cuts one direction of one of its connections, or splits `nodes` into two random sides. */
  protected partitionNetwork(kind: 'isolate' | 'one-way' | 'split', victim: number, nodes: readonly number[]): boolean {
    const others = nodes.filter((node) => node !== victim)
    switch (kind) {
      case 'isolate':
        return this.cut(linksBetween([victim], others))
      case 'one-way': {
        if (others.length === 0) return false
        const other = this.random.pick(others)
        return this.cut([this.random.chance(0.5) ? [victim, other] : [other, victim]])
      }
      case 'split': {
        const side = this.random.shuffled(nodes).slice(0, this.random.int(1, Math.max(1, others.length)))
        const rest = nodes.filter((node) => !side.includes(node))
        return this.cut(linksBetween(side, rest))
      }
    }
  }

  protected slowDownDisk(victim: { slowness: number }): true {
    victim.slowness = this.random.pick([10, 100])
    return this.healLater(() => (victim.slowness = 1))
  }

  protected pickPowerLossPolicy(): PowerLossPolicy {
    return this.random.chance(0.5) ? loseAllUnsynced : randomPowerLossPolicy(this.random)
  }

  #scheduleNextFault(): void {
    const { world, schedule } = this.#options
    world.after(this.random.exponential(schedule.faultMsMean), () => {
      if (this.#state !== 'injecting') return
      const fault = this.#pickFault(schedule.faults)
      if (this.inject(fault)) this.counts.set(fault, (this.counts.get(fault) ?? 0) + 1)
      this.#scheduleNextFault()
    })
  }

  #pickFault(faults: ReadonlyMap<Fault, number>): Fault {
    let total = 0
    for (const weight of faults.values()) total += weight
    let remaining = this.random.between(0, total)
    for (const [fault, weight] of faults) if ((remaining -= weight) <= 0) return fault
    return [...faults.keys()].at(-1)!
  }
}

/** Returns both directions of every connection between the two sets of nodes. */
export function linksBetween(side: readonly number[], otherSide: readonly number[]): Link[] {
  return side.flatMap((a) =>
    otherSide.flatMap((b): Link[] => [
      [a, b],
      [b, a],
    ]),
  )
}
