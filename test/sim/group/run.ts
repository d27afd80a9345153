// Simulates one seed of consumer groups and their coordinator under faults, and checks every invariant after every
// event. After the faults are healed, the groups must stabilize and process every record within a time limit.

import { drainMicrotasks } from 'bun:jsc'
import { InvariantViolationError } from '../../../src/core/foundation/base/index.ts'
import { type BugDetectedBy, withInjectedBug } from '../injected-bugs.ts'
import { SimClock } from '../clock.ts'
import { SimRandom } from '../random.ts'
import { SimWorld } from '../world.ts'
import { GroupInvariantChecker, GroupInvariantError } from './checker.ts'
import { SimGroupConsumer, type SimGroupConsumerOptions } from './consumers.ts'
import { SimGroupCoordinator } from './sim-coordinator.ts'
import { SimTransactionCoordinator } from './transactions.ts'

export interface GroupSimResult {
  readonly seed: number
  /** The failure message, or null if the run passed. */
  readonly failure: string | null
  readonly events: number
  readonly virtualMs: number
  readonly fingerprint: number
  readonly faults: ReadonlyMap<string, number>
  readonly records: number
  readonly commits: number
  readonly refusals: number
}

export interface GroupSimOptions {
  bug?: BugDetectedBy<'group'>
  print?: (line: string) => void
}

const FAULT_PHASE_MS = 60_000
const LIVENESS_TIMEOUT_MS = 120_000
const TICK_MS = 500
const ZOMBIE_LIFETIME_MS = 25_000

class LivenessError extends Error {}

class GroupWorld {
  readonly world = new SimWorld()
  readonly clock = new SimClock(this.world)
  readonly checker = new GroupInvariantChecker(() => this.world.now)
  readonly coordinator: SimGroupCoordinator
  readonly transactions: SimTransactionCoordinator
  readonly consumers: SimGroupConsumer[] = []
  readonly faults = new Map<string, number>()
  records = 0
  fingerprint = 0x811c9dc5
  readonly #seed: number
  readonly #print: ((line: string) => void) | null
  readonly #swarm: SimRandom
  readonly #nemesis: SimRandom
  readonly #producer: SimRandom
  readonly #groups: {
    group: string
    join: SimGroupConsumerOptions['join']
    style: SimGroupConsumerOptions['style'] | 'both'
  }[] = []
  /** Mean interval between faults, by kind. Infinity disables a kind. */
  readonly #faultMs: Readonly<Record<string, number>>
  #isHealed = false
  #born = 0

  constructor(seed: number, { print }: GroupSimOptions) {
    this.#seed = seed
    this.#print = print ?? null
    this.#swarm = new SimRandom(seed, 'swarm')
    this.#nemesis = new SimRandom(seed, 'nemesis')
    this.#producer = new SimRandom(seed, 'producer')
    const swarm = this.#swarm
    const draw = (chance: number, low: number, high: number): number =>
      swarm.chance(chance) ? swarm.between(low, high) : 0
    this.coordinator = new SimGroupCoordinator(
      this.clock,
      this.checker,
      new SimRandom(seed, 'journal'),
      new SimRandom(seed, 'network'),
      {
        commitMs: swarm.pick([1, 5, 50, 300]),
        recordsPerPoll: swarm.int(1, 20),
        machineLimits: swarm.chance(0.2) ? { draftBytesMax: 1_500 } : {},
        network: {
          delayMs: swarm.pick([1, 10, 100]),
          loss: draw(0.5, 0, 0.2),
          repeat: draw(0.5, 0, 0.3),
          repeatMs: swarm.pick([100, 2_000, 15_000]),
        },
      },
      (line) => this.note(line),
    )
    this.transactions = new SimTransactionCoordinator(
      this.coordinator,
      this.checker,
      this.clock,
      new SimRandom(seed, 'transactions'),
    )
    const every = (chance: number, low: number, high: number): number => draw(chance, low, high) || Infinity
    this.#faultMs = {
      crash: every(0.4, 5_000, 40_000),
      'lose-append': every(0.4, 1_000, 20_000),
      fill: every(0.2, 10_000, 40_000),
      pause: every(0.5, 1_000, 20_000),
      kill: every(0.5, 3_000, 30_000),
      leave: every(0.4, 3_000, 30_000),
      join: every(0.6, 3_000, 20_000),
      grow: every(0.3, 10_000, 60_000),
      recreate: every(0.2, 10_000, 60_000),
    }
    this.checker.believers = () => this.consumers.filter(({ isGone, options }) => !isGone && options.style === 'smart')
  }

  run(): void {
    const { coordinator } = this
    coordinator.topics.grow('orders', this.#swarm.int(1, 6))
    if (this.#swarm.chance(0.5)) coordinator.topics.grow('payments', this.#swarm.int(1, 4))
    coordinator.start()
    for (let i = this.#swarm.int(1, 2); i > 0; i--) this.#addGroup(`g${i}`)
    this.#every(200, () => this.#produce())
    this.#every(TICK_MS, () => this.#tick())
    for (const [fault, ms] of Object.entries(this.#faultMs)) this.#plague(fault, ms)
    this.#until(FAULT_PHASE_MS, () => false)
    this.#heal()
    if (!this.#until(FAULT_PHASE_MS + LIVENESS_TIMEOUT_MS, () => this.#isSettled()))
      throw new LivenessError(this.#unsettled())
  }

  note(line: string): void {
    const text = `${this.world.now.toFixed(1).padStart(9)}  ${line}`
    for (let i = 0; i < text.length; i++) {
      this.fingerprint = Math.imul(this.fingerprint ^ text.charCodeAt(i), 0x01000193) >>> 0
    }
    this.#print?.(text)
  }

  /** Runs the simulation until time `ms`. Returns true if `done` became true before then. */
  #until(ms: number, done: () => boolean): boolean {
    drainMicrotasks()
    let checkedAt = 0
    return this.world.runUntil(ms, () => {
      drainMicrotasks()
      this.checker.check()
      if (this.world.now - checkedAt < TICK_MS) return false
      checkedAt = this.world.now
      return done()
    })
  }

  // --- workload and faults ---

  #addGroup(group: string): void {
    const swarm = this.#swarm
    const join = {
      topics: ['orders', 'payments'],
      sessionMs: 6_000,
      pollMs: swarm.pick([6_000, 20_000]),
      rebalanceMs: swarm.pick([1_000, 5_000]),
      assignor: swarm.pick(['sticky', 'sticky', 'range', 'leader'] as const),
      delivery: swarm.pick(['at-least-once', 'at-least-once', 'at-most-once'] as const),
    }
    const style = swarm.pick(['poller', 'smart', 'both'] as const)
    const isExact = join.delivery === 'at-least-once' && this.transactions.areUsed
    this.checker.deliveries.set(group, isExact ? 'exactly-once' : join.delivery)
    this.#groups.push({ group, join, style: isExact ? 'transactor' : style })
    for (let i = swarm.int(1, 5); i > 0; i--) this.#bear(this.#groups.length - 1)
  }

  #bear(index: number, heir?: SimGroupConsumer): void {
    const { group, join, style } = this.#groups[index]
    const swarm = this.#swarm
    const number = ++this.#born
    const member = heir !== undefined && swarm.chance(0.8) ? heir.member : `m${number}`
    const place = heir === undefined ? (swarm.chance(0.2) ? `s${number}` : undefined) : heir.options.join.static
    const options: SimGroupConsumerOptions =
      heir !== undefined && heir.member === member
        ? { ...heir.options, isHeir: true }
        : {
            group,
            member,
            style: style === 'both' ? swarm.pick(['poller', 'smart'] as const) : style,
            join: { ...join, ...(place === undefined ? {} : { static: place }) },
            workMs: swarm.pick([1, 20, 200]),
            waitMs: swarm.pick([0, 1_000, 10_000]),
            timeoutMs: swarm.pick([500, 3_000]),
            tellsGeneration: swarm.chance(0.5),
            isHeir: false,
            isSloppy: !this.#isHealed,
          }
    const random = new SimRandom(this.#seed, `consumer ${number}`)
    const consumer = new SimGroupConsumer(
      options,
      this.coordinator,
      this.transactions,
      this.checker,
      this.clock,
      random,
    )
    this.consumers.push(consumer)
    this.note(`${member} joins ${group} (style: ${options.style})`)
    consumer.start()
  }

  #produce(): void {
    if (this.#isHealed) return
    const { ends } = this.coordinator.topics
    if (ends.size === 0) return
    const place = this.#producer.pick([...ends.keys()])
    const count = this.#producer.int(0, 3)
    ends.set(place, ends.get(place)! + count)
    this.records += count
  }

  #tick(): void {
    if (this.coordinator.isFree) this.checker.checkSilence()
  }

  #every(ms: number, act: () => void): void {
    this.clock.after(ms, () => {
      act()
      this.#every(ms, act)
    })
  }

  #plague(fault: string, meanMs: number): void {
    if (meanMs === Infinity) return
    this.clock.after(this.#nemesis.exponential(meanMs), () => {
      if (this.#isHealed) return
      this.#strike(fault)
      this.#plague(fault, meanMs)
    })
  }

  #strike(fault: string): void {
    const nemesis = this.#nemesis
    const living = this.consumers.filter(({ isGone }) => !isGone)
    this.note(`fault: ${fault}`)
    this.faults.set(fault, (this.faults.get(fault) ?? 0) + 1)
    switch (fault) {
      case 'crash':
        this.coordinator.crash()
        this.clock.after(nemesis.between(50, 4_000), () => this.coordinator.start())
        return
      case 'lose-append':
        return this.coordinator.lose()
      case 'fill':
        this.coordinator.fill(true)
        this.clock.after(nemesis.between(100, 5_000), () => this.coordinator.fill(false))
        return
      case 'grow': {
        const name = nemesis.pick(['orders', 'payments'])
        const count = this.coordinator.topics.topicNamed(name)?.partitions.length ?? 0
        if (count < 10) this.coordinator.topics.grow(name, count + nemesis.int(1, 2))
        return this.coordinator.refresh()
      }
      case 'recreate': {
        const name = nemesis.pick(['orders', 'payments'])
        this.coordinator.topics.delete(name)
        this.coordinator.refresh()
        this.clock.after(nemesis.between(0, 2_000), () => {
          this.coordinator.topics.grow(name, nemesis.int(1, 4))
          this.coordinator.refresh()
        })
        return
      }
      case 'join':
        if (living.length < 10) this.#bear(nemesis.int(0, this.#groups.length - 1))
        return
    }
    if (living.length === 0) return
    const victim = nemesis.pick(living)
    if (fault === 'pause') victim.pause(nemesis.between(100, 15_000))
    else if (fault === 'leave') victim.leave()
    else this.#kill(victim)
  }

  #kill(victim: SimGroupConsumer): void {
    const nemesis = this.#nemesis
    const words = victim.lastWords()
    victim.die()
    const index = this.#groups.findIndex(({ group }) => group === victim.group)
    if (nemesis.chance(0.7)) this.clock.after(nemesis.between(100, 20_000), () => this.#bear(index, victim))
    if (!nemesis.chance(0.5)) return
    // Simulate a zombie that keeps committing under a name that another consumer may have taken over.
    const until = this.world.now + ZOMBIE_LIFETIME_MS
    const haunt = (): void => {
      if (this.world.now > until) return
      void this.coordinator.call(words, 1_000)
      this.clock.after(1_000, haunt)
    }
    this.clock.after(nemesis.between(0, 15_000), haunt)
  }

  // --- liveness ---

  #heal(): void {
    this.#isHealed = true
    this.note('healed')
    this.coordinator.options.commitMs = 1
    Object.assign(this.coordinator.options.network, { loss: 0, repeat: 0, delayMs: 1 })
    this.coordinator.fill(false)
    this.coordinator.refresh()
    for (const { options } of this.consumers) Object.assign(options, { workMs: 1, isSloppy: false })
    this.#groups.forEach((_, index) => this.#bear(index))
  }

  #isSettled(): boolean {
    return this.#unsettled() === ''
  }

  #unsettled(): string {
    const { view, topics } = this.coordinator
    if (view === null) return 'the coordinator is unavailable'
    for (const { group, join } of this.#groups) {
      const state = view.groups.get(group)?.state
      if (state !== 'stable') return `${group} is ${state}`
      for (const [place, end] of topics.ends) {
        const counts = this.checker.handled.get(`${group}/${place}`)
        for (let offset = 0; offset < end && join.delivery === 'at-least-once'; offset++) {
          if ((counts?.[offset] ?? 0) === 0) return `${group} has not processed ${place} at offset ${offset}`
        }
        const committed = this.checker.committed(group, place) ?? 0
        if (join.delivery === 'at-most-once' && committed < end)
          return `${group} has committed ${committed} of ${end} records in ${place}`
      }
    }
    return ''
  }
}

export function runGroupSim(seed: number, options: GroupSimOptions = {}): GroupSimResult {
  const world = new GroupWorld(seed, options)
  let failure: string | null = null
  try {
    withInjectedBug(options.bug, () => world.run())
  } catch (error) {
    const expected =
      error instanceof GroupInvariantError || error instanceof InvariantViolationError || error instanceof LivenessError
    failure = expected ? error.message : `crash: ${error instanceof Error ? error.stack : String(error)}`
    world.note(`FAILED: ${failure}`)
  }
  return {
    seed,
    failure,
    events: world.world.events,
    virtualMs: world.world.now,
    fingerprint: world.fingerprint,
    faults: new Map([...world.faults, ...world.coordinator.counts]),
    records: world.records,
    commits: world.checker.commits,
    refusals: world.checker.refusals,
  }
}
