// Runs one seed of the cluster simulation with backups. Full, incremental and interrupted backups run during the faults.
// After the cluster has converged, further backups alternate with compaction, replica moves, trims and the end of
// archiving. The last backup and one from the faulty period are then restored into new clusters. The invariants are:
//
//   B1  A cut includes every record that was acknowledged before it was requested.
//   B2  A restored partition serves what the source served at the cut, also after retention and compaction have run.
//       It serves no record whose TTL has passed since then.
//   B3  The record counts of create, verify and restore match the records that can be read after the restore.
//   B4  A transaction is restored with all of its records and offsets, or not at all.
//   B5  Queues, groups and delayed records continue where they were at the cut.
//   B6  A healthy cluster can be backed up, and the restored cluster serves reads and writes.

import { NEWEST_FEATURE_LEVEL } from '../../../../src/core/cluster/metadata/index.ts'
import { assertGuarantee } from '../../broker/ledger.ts'
import { withInjectedBug } from '../../injected-bugs.ts'
import { SimRandom } from '../../random.ts'
import { type ClusterSimOptions, type ClusterSimResult, ClusterSimulation } from '../cluster.ts'
import { generateClusterSwarmConfig } from '../swarm.ts'
import { BackupOperator } from './operator.ts'
import { createSimArchive, RestoredCluster } from './restored-cluster.ts'
import { requestAtAny } from './tool.ts'
import { ARCHIVED, BackupWorkload, COMPACTED } from './workload.ts'
import { FREQUENT_CLEANUP } from '../kept-job-clients.ts'
import { withLimits } from '../../small-limits.ts'

/** Long enough for compaction to give a tombstone its delete horizon, and to remove it in the next round. */
const TOMBSTONE_REMOVAL_MS = 24_000

export interface BackupSimResult extends ClusterSimResult {
  readonly backups: number
  readonly restores: number
}

interface BackupSimOptions extends ClusterSimOptions {
  /** Skips the faults, and makes every change between the later backups instead of a random subset. */
  readonly isShort?: boolean
}

export function runBackupSim(seed: number, options: BackupSimOptions = {}): BackupSimResult {
  const simulation = new BackupSimulation(seed, options)
  try {
    withLimits(options.keptJobs ? FREQUENT_CLEANUP : {}, () => withInjectedBug(options.bug, () => simulation.run()))
  } catch (error) {
    simulation.source.fail((error as Error).stack ?? String(error))
  }
  return {
    ...simulation.source.outcome(),
    backups: simulation.operator.completed.length,
    restores: simulation.restores,
  }
}

class BackupSimulation {
  readonly source: ClusterSimulation
  readonly operator: BackupOperator
  restores = 0
  #running = 0
  readonly #workload: BackupWorkload
  readonly #random: SimRandom
  readonly #isShort: boolean

  constructor(seed: number, options: BackupSimOptions) {
    this.#isShort = options.isShort === true
    const swarm = {
      ...generateClusterSwarmConfig(seed, options),
      hasKeyIndex: options.keyIndex === true,
      ...(this.#isShort && { troubleMs: 0, faults: new Map() }),
    }
    this.source = new ClusterSimulation(swarm, {
      ...options,
      archive: createSimArchive(),
    })
    this.#random = new SimRandom(seed, 'backups')
    this.#workload = new BackupWorkload(this.source, this.#random)
    this.operator = new BackupOperator(this.source, this.#workload, this.#random)
  }

  run(): void {
    const { source, operator } = this
    const random = this.#random
    this.#repeatDuringFaults(100, () => this.#workload.step())
    this.#repeatDuringFaults(1_500, () => operator.backUp(random.chance(0.3) ? random.int(0, 8) : Infinity))
    source.run()
    source.until('the last backup ends', 120_000, () => this.#running === 0)
    const earlier = operator.completed.length === 0 ? null : random.pick(operator.completed)
    this.#changeBetweenBackups()
    for (const backup of [operator.completed.at(-1)!, earlier]) {
      if (backup === null) continue
      new RestoredCluster(source, backup, random).restoreAndCheck(backup !== earlier)
      this.restores++
    }
  }

  /** Repeats `step` from when the cluster has formed until fault injection ends. */
  #repeatDuringFaults(pauseMsMean: number, step: () => Promise<unknown>): void {
    const { source } = this
    // A topic that is created earlier has only one replica, which the faults may destroy.
    const hasFormed = () =>
      source.image?.featureLevel === NEWEST_FEATURE_LEVEL && [...source.image.liveBrokers()].length > 1
    const repeat = async () => {
      while (!source.isCalm && !hasFormed()) await source.sleep(50)
      while (!source.isCalm) {
        await step()
        await source.sleep(this.#random.exponential(pauseMsMean))
      }
    }
    this.#running++
    repeat().then(
      () => this.#running--,
      (error: Error) => source.fail(error.stack ?? error.message),
    )
  }

  #changeBetweenBackups(): void {
    const { source } = this
    const [workload, random] = [this.#workload, this.#random]
    const chance = (probability: number) => this.#isShort || random.chance(probability)
    while (!source.finish(workload.createTopics())) source.pass(100)
    source.finish(workload.writeKeys())
    source.finish(workload.writeAndTrim())
    this.#backUp()
    source.finish(workload.deleteKey())
    for (const topic of [COMPACTED, COMPACTED, ARCHIVED, ARCHIVED]) source.finish(workload.fillSegment(topic))
    source.finish(workload.processJobs())
    if (chance(0.8)) source.pass(TOMBSTONE_REMOVAL_MS)
    if (chance(0.5)) source.finish(workload.stopArchiving())
    source.finish(workload.writeAndTrim())
    if (chance(0.7)) this.#moveToNewReplica(COMPACTED)
    if (chance(0.3)) source.finish(this.operator.backUp(random.int(0, 4)))
    this.#backUp()
  }

  #backUp(): void {
    const error = this.source.finish(this.operator.backUp())
    assertGuarantee(error === null, `B6: the backup of a healthy cluster failed: ${error}`)
  }

  /** Moves a partition to one broker and then to another, which therefore has to copy the log. */
  #moveToNewReplica(name: string): void {
    const { source } = this
    for (const { nodeId } of this.#random.shuffled(source.brokers).slice(0, 2)) {
      const command = { kind: 'reassign-partition', name, partition: 0, replicas: [nodeId] } as const
      const hasMoved = () => source.image!.topicNamed(name)!.partitions[0].replicas.join() === `${nodeId}`
      source.finish(requestAtAny(source, this.#random, ({ member }) => member.operate(command)))
      source.until(`${name} has moved`, 60_000, hasMoved)
      source.pass(500)
    }
  }
}
