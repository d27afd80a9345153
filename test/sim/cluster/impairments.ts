// Gives one broker a lasting fault that does not kill it. Meanwhile, probes write to every partition of a topic and
// receive from its queue through the other brokers. Failure messages use these labels:
//
//   M1  Writes and deliveries work again within the bound of the fault, and keep working.
//   M2  Health names the faulty broker, and calls no other one impaired.
//   M3  An impaired broker is not the controller, and is in no ISR that can do without it.

import type { Broker } from '../../../src/core/broker/index.ts'
import { isImpaired, QUEUES_TOPIC } from '../../../src/core/cluster/metadata/index.ts'
import { HealthMonitor } from '../../../src/core/health/index.ts'
import { SimRandom } from '../random.ts'
import { HEALTHY_HOST } from './blocked-health.ts'
import type { ClusterSimulation } from './cluster.ts'
import { LastingCutScenario, PROBE_TOPIC, receive } from './lasting-cuts.ts'
import { HEALED_DISK_BYTES } from './nemesis.ts'
import { ClusterInvariantError, formatPartitionImage } from './replication-checker.ts'
import type { SimBroker } from './sim-broker.ts'

/** The time after which each fault must no longer affect clients. */
const BOUNDS_MS = {
  'disk-hung': 6_000,
  'disk-slow': 20_000,
  'disk-full': 20_000,
  'process-slow': 30_000,
  flapping: 20_000,
  // A broker ignores a step of its host's clock at first, so the check comes after that period.
  'clock-step': 40_000,
}
export type LastingFault = keyof typeof BOUNDS_MS
export const LASTING_FAULTS = Object.keys(BOUNDS_MS) as LastingFault[]

const PROBE_INTERVAL_MS = 500
/** After the bound, every probe must succeed in each of several periods of this length. */
const PERIOD_MS = 2_000
const PERIODS = 3
const CLOCK_STEP_MS = 30 * 86_400_000

export class ImpairmentScenario {
  fault: LastingFault | null = null
  readonly probes: LastingCutScenario
  readonly #cluster: ClusterSimulation
  readonly #random: SimRandom
  #undo: (() => void) | null = null

  constructor(cluster: ClusterSimulation) {
    this.#cluster = cluster
    this.#random = new SimRandom(cluster.swarm.seed, 'impairment')
    this.probes = new LastingCutScenario(cluster)
  }

  /** Runs a random fault. For half of the seeds, it stays in force during the faults that follow, until `heal`. */
  run(): void {
    this.probes.prepare()
    this.check(this.#random.pick(LASTING_FAULTS), this.#random.pick(this.#cluster.brokers))
    // With a second wrong clock, no majority would agree on the time.
    const isConflict = this.fault === 'clock-step' && this.#cluster.swarm.faults.has('clock-jump')
    if (this.#random.chance(0.5) || isConflict) this.heal()
  }

  heal(): void {
    this.#undo?.()
    this.#undo = null
  }

  /** Applies the fault, runs the probes and checks the invariants. The fault stays in force. */
  check(fault: LastingFault, victim: SimBroker): void {
    const cluster = this.#cluster
    // A broker with a wrong clock keeps its roles, and may be the coordinator that delivers.
    const others = cluster.brokers.filter((broker) => broker !== victim || fault === 'clock-step')
    const fail = (why: string): never => {
      throw new ClusterInvariantError(`${why}, with the fault ${fault} on broker ${victim.nodeId}`)
    }
    cluster.say(`lasting fault ${fault} ${victim.nodeId}`)
    this.fault = fault
    this.#undo = this.#inject(fault, victim)
    this.probe(others, BOUNDS_MS[fault])
    for (let period = 0; period < PERIODS; period++) {
      const blocked = this.probe(others, PERIOD_MS)
      if (blocked.length > 0) fail(`M1: ${blocked.join(', ')} are blocked`)
    }
    const broker = others[0].life!.broker!
    // Only the broker itself reports that its clock is wrong.
    const reporter = fault === 'clock-step' ? victim.life!.broker! : broker
    const findings = Object.values(cluster.finish(new HealthMonitor(reporter, () => HEALTHY_HOST).evaluate())).flat()
    const named = findings.filter(({ code }) => ['broker-impaired', 'broker-down', 'clock-off'].includes(code))
    if (named.length === 0 || named.some(({ subject }) => subject.broker !== victim.nodeId))
      fail(`M2: health says [${findings.map(({ what }) => what).join('; ')}]`)
    if (!isImpaired(broker.image.broker(victim.nodeId))) return
    if (broker.member.controller === victim.nodeId) fail('M3: it is still the controller')
    for (const topic of [PROBE_TOPIC, QUEUES_TOPIC]) {
      const kept = broker.image.topicNamed(topic)!.partitions.find(({ isr }) => isr.includes(victim.nodeId))
      if (kept !== undefined) fail(`M3: ${topic} has ${formatPartitionImage(kept)}`)
    }
  }

  /** Runs the probes through `entries` for `ms`, and returns those that never succeeded. */
  probe(entries: readonly SimBroker[], ms: number): string[] {
    const cluster = this.#cluster
    const { partitions } = cluster.image!.topicNamed(PROBE_TOPIC)!
    const succeeded = new Map<string, boolean>()
    for (let passedMs = 0; passedMs < ms; passedMs += PROBE_INTERVAL_MS) {
      for (const { nodeId, life } of entries) {
        const attempt = (name: string, run: (broker: Broker) => Promise<boolean>): void => {
          succeeded.getOrInsert(name, false)
          run(life!.broker!).then(
            (isDone) => isDone && succeeded.set(name, true),
            (error: unknown) => life!.hasEnded || cluster.fail(String(error)),
          )
        }
        attempt('deliveries', receive)
        for (const { partition } of partitions)
          attempt(`writes to ${partition} through ${nodeId}`, (broker) => this.probes.write(broker, partition))
      }
      cluster.pass(PROBE_INTERVAL_MS)
    }
    return [...succeeded.keys()].filter((name) => succeeded.get(name) === false)
  }

  /** Starts the fault, and returns a function that ends it. */
  #inject(fault: LastingFault, victim: SimBroker): () => void {
    switch (fault) {
      case 'disk-hung':
        victim.isDiskHung = true
        return () => (victim.isDiskHung = false)
      case 'disk-slow':
        victim.extraSyncMs = this.#random.pick([300, 1_000])
        return () => (victim.extraSyncMs = 0)
      case 'disk-full':
        victim.excuses++
        victim.disk.totalBytes = victim.disk.usedBytes
        return () => {
          victim.disk.totalBytes = HEALED_DISK_BYTES
          victim.mended()
          if (victim.life === null && this.#cluster.brokers.includes(victim)) victim.start()
        }
      case 'clock-step': {
        const trueOffsetMs = victim.disk.clock.wallOffsetMs
        victim.disk.clock.wallOffsetMs += this.#random.pick([-1, 1]) * CLOCK_STEP_MS
        return () => (victim.disk.clock.wallOffsetMs = trueOffsetMs)
      }
      case 'process-slow':
        return this.#pauseRepeatedly(victim, 600, 20)
      case 'flapping':
        return this.#pauseRepeatedly(victim, 4_000, 2_000)
    }
  }

  #pauseRepeatedly(victim: SimBroker, pauseMs: number, runMs: number): () => void {
    const { world } = this.#cluster
    let isHealed = false
    const pause = (): void => {
      if (isHealed) return
      const { clock } = victim.disk
      clock.stall()
      world.after(pauseMs, () => clock.goOn())
      world.after(pauseMs + runMs, pause)
    }
    pause()
    return () => (isHealed = true)
  }
}
