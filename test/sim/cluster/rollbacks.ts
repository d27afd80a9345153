// The `rollback` fault: copies the data folder of one broker and restores it later. A run always uses the same broker,
// because the guarantee covers only one rolled-back folder. The copy is restored file by file, so its files get new
// ids.

import type { SimDisk } from '../disk.ts'
import { SimRandom } from '../random.ts'
import type { ClusterSimulation } from './cluster.ts'
import type { SimBroker } from './sim-broker.ts'

/** Starts a broker after a random delay, or when the faults are healed. */
type StartLater = (broker: SimBroker) => void

const FULL_OUTAGE_PROBABILITY = 0.6
const STOP_GAP_MS_MAX = 300
const VOTERS_POLL_INTERVAL_MS = 20

export class RollbackInjector {
  readonly #cluster: ClusterSimulation
  readonly #random: SimRandom
  readonly #startLater: StartLater
  readonly #victim: SimBroker
  #copy: SimDisk | null = null
  #restores = 0
  /** True once a voter set with at least three members has been committed. */
  #hasThreeVoters = false

  constructor(cluster: ClusterSimulation, startLater: StartLater) {
    this.#cluster = cluster
    this.#random = new SimRandom(cluster.swarm.seed, 'rollbacks')
    this.#startLater = startLater
    this.#victim = this.#random.pick(cluster.brokers)
    if (cluster.swarm.faults.has('rollback')) this.#awaitThreeVoters()
  }

  #awaitThreeVoters(): void {
    const { brokers, world, isCalm } = this.#cluster
    this.#hasThreeVoters = brokers.some(({ life }) => {
      const raft = life?.parts?.metadata.quorum.raft ?? null
      return raft !== null && raft.voters.length >= 3 && raft.votersIndex <= raft.commitIndex
    })
    if (!this.#hasThreeVoters && !isCalm) world.after(VOTERS_POLL_INTERVAL_MS, () => this.#awaitThreeVoters())
  }

  /** Takes a copy, or restores the one that was taken before. Returns true if it began a restore. */
  strike(): boolean {
    const victim = this.#victim
    const random = this.#random
    const copy = this.#copy
    if (victim.beforeStart !== null) return false
    if (copy === null) {
      this.#takeCopy()
      return false
    }
    // The guarantee requires a majority of intact voters, which a new cluster lacks until it has three voters. A copy
    // taken before then is still restored later.
    if (!this.#hasThreeVoters) return false
    // The same copy may be restored again.
    if (random.chance(0.7)) this.#copy = null
    victim.beforeStart = () => this.#restore(copy)
    this.#takeDown(random.chance(FULL_OUTAGE_PROBABILITY) ? random.shuffled(this.#cluster.brokers) : [victim])
    return true
  }

  #takeCopy(): void {
    const victim = this.#victim
    const take = (kind: string): void => {
      this.#cluster.say(`${kind} of the folder of ${victim.nodeId}`)
      this.#copy = victim.disk.snapshot(victim.disk.clock)
    }
    if (this.#random.chance(0.5)) return take('live snapshot')
    victim.beforeStart = () => take('stopped copy')
    this.#end(victim, true, () => this.#startLater(victim))
  }

  #restore(copy: SimDisk): void {
    const victim = this.#victim
    this.#cluster.say(`the folder of ${victim.nodeId} is rolled back`)
    const restored = copy.snapshot(victim.disk.clock)
    restored.totalBytes = victim.disk.totalBytes
    restored.fileGeneration = ++this.#restores
    victim.disk = restored
    victim.wasRolledBack = true
  }

  /** Stops or kills the brokers in this order. Once all are down, they start in a random order. */
  #takeDown(brokers: readonly SimBroker[]): void {
    const isClean = this.#random.chance(0.5)
    const gapMs = this.#random.pick([0, STOP_GAP_MS_MAX])
    const next = (index: number): void => {
      if (index === brokers.length || this.#cluster.isCalm) return brokers.forEach((one) => this.#startLater(one))
      this.#end(brokers[index], isClean, () => {
        this.#cluster.world.after(this.#random.between(0, gapMs), () => next(index + 1))
      })
    }
    next(0)
  }

  /** Calls `onDown` when the process has ended, for whatever reason. */
  #end(broker: SimBroker, isClean: boolean, onDown: () => void): void {
    const { life } = broker
    if (life === null) return onDown()
    life.onEnd(onDown)
    if (life.isClosing) return
    if (isClean && broker.isReady) broker.close(() => {})
    else broker.end(null)
  }
}
