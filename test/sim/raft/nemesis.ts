// Injects and counts the faults that the seed's swarm configuration enables. Each fault heals after a random delay. A
// fault is skipped if it would leave no majority with intact data, because the run would then prove nothing.

import { majorityQuorumSize } from '../../../src/core/cluster/raft/index.ts'
import { Nemesis } from '../nemesis.ts'
import type { SimRaftCluster } from './sim-cluster.ts'
import type { SimRaftReplica } from './sim-replica.ts'
import type { RaftFaultKind } from './swarm.ts'

export class RaftNemesis extends Nemesis<RaftFaultKind> {
  readonly #cluster: SimRaftCluster
  readonly #backups = new Map<SimRaftReplica, { readonly restore: () => void; readonly voters: string }>()
  /** Replicas that stay down while their folder is restored. */
  readonly #restoring = new Set<SimRaftReplica>()

  constructor(cluster: SimRaftCluster) {
    super({
      world: cluster.world,
      schedule: cluster.swarm,
      network: cluster.network,
      trace: (line) => cluster.note(line),
    })
    this.#cluster = cluster
  }

  /** Injects a fault into a random replica. Returns false if the fault was not injected. */
  protected inject(fault: RaftFaultKind): boolean {
    const cluster = this.#cluster
    const random = this.random
    const running = cluster.running
    if (running.length === 0) return false
    const victim =
      random.chance(0.5) && cluster.leaders.length > 0 ? random.pick(cluster.leaders) : random.pick(running)
    switch (fault) {
      case 'kill':
        cluster.note(`kill ${victim.id}`)
        victim.kill()
        return this.#startLater(victim)
      case 'power-loss':
      case 'sync-failure':
        cluster.note(`${fault} ${victim.id}`)
        victim.losePower()
        return this.#startLater(victim)
      case 'power-loss-all':
        cluster.note(fault)
        for (const replica of cluster.replicas.values()) {
          if (replica.up) this.#startLater(replica)
          replica.losePower()
        }
        return true
      case 'pause':
        victim.pause()
        this.healLater(() => victim.resume())
        return true
      case 'isolate':
      case 'one-way':
      case 'split':
        return this.partitionNetwork(fault, victim.node, [...cluster.replicas.keys()])
      case 'slow-disk':
        return this.slowDownDisk(victim)
      case 'wipe':
        if (!cluster.keepsMajority((id) => id !== victim.id)) return false
        cluster.note(`wipe ${victim.id}`)
        cluster.wipe(victim)
        return true
      case 'damage':
        return this.#damage(victim)
      case 'roll-back':
        return this.#rollBack(victim)
      case 'state-file-rot':
        victim.kill()
        cluster.note(`one copy of the state file of ${victim.id} is corrupted`)
        return this.#startLater(victim) && victim.disk.rotStateFile(random)
      case 'unreachable':
        for (const replica of cluster.replicas.values()) victim.raft!.unreachable(replica.id)
        // Report the leader as dead, whether or not it is.
        if (victim.raft!.leader !== null) victim.raft!.reportProcessExit(victim.raft!.leader)
        return true
      case 'campaign':
        victim.raft!.campaign()
        victim.pump()
        return true
      case 'transfer':
      case 'add-voter':
      case 'remove-voter':
        return this.#operate(fault)
    }
  }

  /** Sends an operator command to a random replica that considers itself the leader. */
  #operate(fault: 'transfer' | 'add-voter' | 'remove-voter'): boolean {
    const { leaders, replicas, swarm } = this.#cluster
    if (leaders.length === 0) return false
    const leader = this.random.pick(leaders)
    const raft = leader.raft!
    const ids = [...replicas.values()].map(({ id }) => id)
    const gone = raft.voters.filter((id) => !ids.includes(id))
    let kind: string
    if (fault === 'transfer') kind = raft.transfer(this.random.pick(raft.voters)).kind
    else if (fault === 'add-voter') {
      const outside = ids.filter((id) => !raft.voters.includes(id) && this.#cluster.isIntact(id))
      if (outside.length === 0 || raft.voters.length >= 5) return false
      const following = outside.filter((id) => (raft.progressOf(id)?.match ?? 0) > 0)
      const replica = this.random.pick(following.length > 0 ? following : outside)
      kind = raft.changeMembership({ kind: 'add', replica }).kind
    } else {
      if (raft.voters.length <= Math.min(2, swarm.voters) && gone.length === 0) return false
      const replica = gone.length > 0 ? gone[0] : this.random.pick(raft.voters)
      const left = raft.voters.filter((id) => id !== replica)
      if (left.filter((id) => this.#cluster.isIntact(id)).length < majorityQuorumSize(left.length)) return false
      kind = raft.changeMembership({ kind: 'remove', replica }).kind
    }
    this.#cluster.note(`${fault} at ${leader.id}: ${kind}`)
    leader.pump()
    return kind === 'started' || kind === 'proposed'
  }

  #damage(victim: SimRaftReplica): boolean {
    const { disk } = victim
    const { lastIndex, snapshot } = disk.durable
    if (lastIndex <= (snapshot?.head.index ?? 0) + 1 || !this.#cluster.keepsMajority((id) => id !== victim.id))
      return false
    victim.losePower()
    const lowest = Math.max(disk.durable.snapshot?.head.index ?? 0, disk.durable.firstIndex) + 1
    if (disk.durable.lastIndex <= lowest) return this.#startLater(victim) && false
    const at = this.random.int(lowest + 1, disk.durable.lastIndex)
    this.#cluster.note(`the entries of ${victim.id} are corrupted from index ${at}`)
    this.#cluster.checker.ghost(victim.id, disk.durable.copy())
    disk.damage(at)
    return this.#startLater(victim)
  }

  /** Backs up the victim's folder on the first call, and restores that backup on later calls. */
  #rollBack(victim: SimRaftReplica): boolean {
    const cluster = this.#cluster
    const backup = this.#backups.get(victim)
    const isOnly = (voters: string): boolean => cluster.voterSets().every((set) => set.join() === voters)
    // The rollback guarantee does not cover a backup from before a membership change.
    if (backup === undefined || !isOnly(backup.voters)) {
      const voters = cluster.checker.committedVoters.join()
      const isSettled = isOnly(voters) && victim.raft!.votersIndex <= victim.disk.durable.lastIndex
      if (isSettled && cluster.isIntact(victim.id) && victim.votersSeen.length > 0)
        this.#backups.set(victim, { restore: victim.disk.backUp(), voters })
      return false
    }
    if (!cluster.keepsMajority((id) => id !== victim.id)) return false
    cluster.note(`the folder of ${victim.id} is rolled back`)
    victim.losePower()
    cluster.checker.onRollback(victim.id, victim.disk.durable)
    backup.restore()
    // Delay the restart, because a real restore takes longer than any message stays in flight.
    const { delayMsMin, delayMsMean } = cluster.swarm.network
    cluster.world.after(delayMsMin + 20 * delayMsMean, () => {
      this.#restoring.delete(victim)
      this.#startLater(victim)
    })
    this.#restoring.add(victim)
    return true
  }

  #startLater(replica: SimRaftReplica): true {
    this.healLater(() => {
      if (!replica.up && !this.#restoring.has(replica) && this.#cluster.byId(replica.id) === replica) replica.start()
    })
    return true
  }
}
