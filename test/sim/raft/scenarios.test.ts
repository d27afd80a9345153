// Scripted failure scenarios, modelled on KRaft's event simulation tests. Each runs with many seeds that differ in
// timing, size and limits, under the same invariant checker as the random simulation.

import { describe, expect, test } from 'bun:test'
import { assertRaftLiveness } from './run.ts'
import { SimRaftCluster } from './sim-cluster.ts'
import type { SimRaftReplica } from './sim-replica.ts'
import { generateRaftSwarmConfig, type RaftSwarmConfig } from './swarm.ts'

const SEEDS_PER_SCENARIO = 40

/** Returns the seed's configuration with all random faults and message loss disabled. */
function faultFreeConfig(seed: number, voters: number): RaftSwarmConfig {
  const drawn = generateRaftSwarmConfig(seed)
  const election = drawn.options.electionTicks * drawn.tickMs
  return {
    ...drawn,
    voters,
    observers: 1,
    nodes: Math.max(voters + 1, 5),
    faults: new Map(),
    network: { ...drawn.network, loss: 0, repeat: 0, capacity: 1000, delayMsMean: 0.01 * election },
    syncMsMean: 0.01 * election,
  }
}

class RaftScenario {
  readonly cluster: SimRaftCluster
  readonly #election: number

  constructor(seed: number, voters: number) {
    const swarm = faultFreeConfig(seed, voters)
    this.#election = swarm.options.electionTicks * swarm.tickMs
    this.cluster = new SimRaftCluster(swarm, null)
  }

  get leader(): SimRaftReplica {
    const leader = this.cluster.leaders.find(({ raft }) => raft!.established)
    if (leader === undefined) throw new Error('there is no leader')
    return leader
  }

  get followers(): SimRaftReplica[] {
    const leader = this.leader
    return [...this.cluster.replicas.values()].filter((it) => it !== leader && leader.raft!.voters.includes(it.id))
  }

  /** Advances time by the given number of election timeouts. */
  pass(elections: number): this {
    this.cluster.world.runUntil(this.cluster.world.now + elections * this.#election)
    return this
  }

  /** Runs until `done` returns true. Throws after twenty election timeouts. */
  until(what: string, done: () => boolean): this {
    const { world } = this.cluster
    if (!done() && !world.runUntil(world.now + 20 * this.#election, done)) throw new Error(`no ${what}`)
    return this
  }

  elected(): this {
    return this.until('leader', () => this.cluster.leaders.some(({ raft }) => raft!.established))
  }

  write(replica = this.leader): number {
    let outcome: string | null = null
    expect(replica.propose(new Uint8Array(8), 1, (it) => (outcome = it))).toBe('proposed')
    this.until('commit', () => outcome !== null)
    expect(outcome as string | null).toBe('committed')
    return replica.appliedIndex
  }

  cutOff(...nodes: number[]): void {
    for (const a of this.cluster.replicas.keys())
      for (const b of this.cluster.replicas.keys())
        if (nodes.includes(a) !== nodes.includes(b)) this.cluster.network.cut(a, b)
  }

  everybodyAgrees(): void {
    this.cluster.network.healAll()
    assertRaftLiveness(this.cluster)
  }
}

function forEachSeed(voters: number, act: (course: RaftScenario) => void): () => void {
  return () => {
    for (let seed = 1; seed <= SEEDS_PER_SCENARIO; seed++) {
      const course = new RaftScenario(seed, voters)
      act(course)
      course.everybodyAgrees()
    }
  }
}

describe('scripted Raft scenarios', () => {
  for (const voters of [1, 2, 3, 5])
    test(
      `a cluster of ${voters} voters elects its first leader and commits a write`,
      forEachSeed(voters, (course) => void course.elected().write()),
    )

  test(
    'after the leader is killed, a new leader has all committed entries and accepts writes',
    forEachSeed(3, (course) => {
      const old = course.elected().leader
      const index = course.write()
      old.kill()
      course.elected()
      expect(course.leader.appliedIndex).toBeGreaterThanOrEqual(index)
      course.write()
      old.start()
    }),
  )

  test(
    'after all replicas lose power and restart, the new leader has all committed entries',
    forEachSeed(5, (course) => {
      const index = course.elected().write()
      for (const replica of course.cluster.replicas.values()) replica.losePower()
      for (const replica of course.cluster.replicas.values()) replica.start()
      course.elected()
      expect(course.leader.appliedIndex).toBeGreaterThan(index)
    }),
  )

  test(
    'a partitioned leader steps down without acknowledging its pending write, and the majority elects a new leader',
    forEachSeed(3, (course) => {
      const old = course.elected().leader
      course.write()
      course.cutOff(old.node)
      let outcome: string | null = null
      old.propose(new Uint8Array(8), 1, (it) => (outcome = it))
      course.until('other leader', () => course.cluster.leaders.some((it) => it !== old && it.raft!.established))
      course.until('step down', () => old.raft!.role !== 'leader')
      expect(outcome as string | null).toBe('unknown')
      course.write()
    }),
  )

  test(
    'partitioning and reconnecting a minority changes neither the leader nor the term',
    forEachSeed(5, (course) => {
      const { leader, followers } = course.elected()
      const { term } = leader.raft!
      course.cutOff(followers[0].node, followers[1].node)
      course.pass(10)
      course.write()
      expect([course.leader, course.leader.raft!.term]).toEqual([leader, term])
      course.cluster.network.healAll()
      course.pass(10)
      expect([course.leader, course.leader.raft!.term]).toEqual([leader, term])
    }),
  )

  test(
    'the cluster keeps committing if a second leader fails before the first has restarted',
    forEachSeed(5, (course) => {
      const first = course.elected().leader
      course.write()
      first.kill()
      const second = course.elected().leader
      second.losePower()
      course.elected().write()
      first.start()
      second.start()
      course.pass(1).leader.kill()
      course.elected().write()
    }),
  )

  test(
    'a voter that loses its disk catches up under a new replica id, which then replaces its old id in the voter set',
    forEachSeed(3, (course) => {
      const { cluster } = course
      const lost = course.elected().leader
      const index = course.write()
      cluster.wipe(lost)
      course.elected()
      expect(course.leader.appliedIndex).toBeGreaterThan(index)
      const fresh = cluster.replicas.get(lost.node)!
      course.until('catching up', () => fresh.appliedIndex >= index)
      expect(course.leader.raft!.changeMembership({ kind: 'remove', replica: lost.id }).kind).toBe('proposed')
      course.leader.pump()
      course.until('removal', () => course.leader.raft!.votersIndex <= course.leader.raft!.commitIndex)
      course.until('addition', () => {
        const kind = course.leader.raft!.changeMembership({ kind: 'add', replica: fresh.id }).kind
        course.leader.pump()
        return kind === 'proposed'
      })
      course.until('three voters', () => cluster.checker.committedVoters.includes(fresh.id))
    }),
  )

  test(
    'the cluster commits writes after growing from one voter to five and after shrinking back to one',
    forEachSeed(1, (course) => {
      const { cluster } = course
      course.elected()
      for (const kind of ['add', 'remove'] as const) {
        course.until(`${kind} done`, () => {
          const { raft } = course.leader
          const outside = [...cluster.replicas.values()].find(({ id }) => !raft!.voters.includes(id))
          const replica = kind === 'add' ? outside?.id : raft!.voters.find((id) => id !== course.leader.id)
          if (replica === undefined) return raft!.votersIndex <= raft!.commitIndex
          raft!.changeMembership({ kind, replica })
          course.leader.pump()
          return false
        })
        course.write()
      }
      expect(cluster.checker.committedVoters).toHaveLength(1)
    }),
  )
})
