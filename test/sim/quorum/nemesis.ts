// Injects and counts the faults that the seed's swarm configuration enables. Each fault is healed after a random delay.
// A majority of the voters always keeps its data.

import { majorityQuorumSize, nodeIdOf } from '../../../src/core/cluster/raft/index.ts'
import { Nemesis } from '../nemesis.ts'
import type { QuorumSimulation } from './quorum.ts'
import type { SimQuorumNode } from './sim-node.ts'
import type { QuorumFaultKind } from './swarm.ts'

export class QuorumNemesis extends Nemesis<QuorumFaultKind> {
  readonly #quorum: QuorumSimulation

  constructor(quorum: QuorumSimulation) {
    super({ world: quorum.world, schedule: quorum.swarm, network: quorum.wires, trace: (line) => quorum.say(line) })
    this.#quorum = quorum
  }

  /** Injects a fault into a random node. Returns false if the fault was not injected. */
  protected inject(fault: QuorumFaultKind): boolean {
    const quorum = this.#quorum
    const random = this.random
    const running = quorum.nodes.filter(({ isRunning }) => isRunning)
    const leaders = running.filter(({ metadata }) => metadata?.quorum.isLeading === true)
    if (running.length === 0) return false
    const victim = random.pick(leaders.length > 0 && random.chance(0.5) ? leaders : running)
    switch (fault) {
      case 'kill':
        victim.end(null)
        return this.#startLater(victim)
      case 'stop':
        if (victim.metadata === null) return false
        victim.close(() => (this.isStopped ? quorum.start(victim) : this.#startLater(victim)))
        return true
      case 'power-loss':
        victim.end(this.pickPowerLossPolicy())
        return this.#startLater(victim)
      case 'power-loss-all':
        for (const node of running) {
          node.end(this.pickPowerLossPolicy())
          this.#startLater(node)
        }
        return true
      case 'sync-failure':
        victim.mayHalt = true
        victim.disk.syncsUntilFailure = random.int(1, 3)
        this.healLater(() => {
          victim.disk.syncsUntilFailure = 0
          if (!victim.isRunning) quorum.start(victim)
        })
        return true
      case 'disk-full':
        victim.disk.totalBytes = victim.disk.usedBytes + random.int(0, 400)
        this.healLater(() => (victim.disk.totalBytes = Number.POSITIVE_INFINITY))
        return this.#startLater(victim)
      case 'slow-disk':
        return this.slowDownDisk(victim)
      case 'isolate':
      case 'one-way':
      case 'split':
        return this.partitionNetwork(
          fault,
          victim.nodeId,
          quorum.nodes.map(({ nodeId }) => nodeId),
        )
      case 'broken-links':
        quorum.wires.breakLinks(victim)
        return true
      case 'wipe':
        return this.#wipe(victim)
      case 'transfer': {
        const raft = victim.metadata?.quorum
        const voters = raft?.raft?.voters ?? []
        return voters.length > 1 && raft!.transfer(random.pick(voters)).kind === 'started'
      }
    }
  }

  /** Wipes a node's disk, but only if every voter set that may be in effect keeps a majority without it. */
  #wipe(victim: SimQuorumNode): boolean {
    const quorum = this.#quorum
    const sets = quorum.voterSets()
    const keepsMajority = sets.every((voters) => {
      const intact = voters.filter((voter) => quorum.nodes.some((it) => it.replica === voter && it !== victim))
      return intact.length >= majorityQuorumSize(voters.length)
    })
    if (sets.length === 0 || !keepsMajority) return false
    victim.wipe()
    quorum.wiped.add(nodeIdOf(victim.replica))
    return this.#startLater(victim)
  }

  #startLater(node: SimQuorumNode): true {
    this.healLater(() => {
      if (!node.isRunning) this.#quorum.start(node)
    })
    return true
  }
}
