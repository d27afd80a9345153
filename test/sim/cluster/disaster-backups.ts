// Takes the backups of the disaster simulation, and restores one of them into another simulated cluster.

import { BackupError, BackupRun, openBackup, RestoreRun } from '../../../src/core/services/backup/index.ts'
import { lossEpochOf } from '../../../src/core/foundation/base/index.ts'
import type { ClusterImage } from '../../../src/core/cluster/metadata/index.ts'
import { SimClock } from '../clock.ts'
import type { SimRandom } from '../random.ts'
import { connectTool, createToolContext, MemoryBackupFiles, requesterFor } from './backup/tool.ts'
import type { ClusterSimulation } from './cluster.ts'
import type { DisasterClients } from './disaster-clients.ts'
import { ClusterInvariantError } from './replication-checker.ts'

/** The age of a backup when it is restored. It is less than the time for which the retiring partition stays. */
const BACKUP_AGE_MS = 10 * 60_000

export interface DisasterBackup {
  readonly files: MemoryBackupFiles
  /** The metadata when the cut was requested. */
  readonly image: ClusterImage | null
  /** The names of the records that were acknowledged before the cut was requested. */
  readonly acknowledged: ReadonlySet<string>
  /** What the consumers had processed when the cut was complete. */
  readonly received: DisasterClients['received']
}

export class DisasterBackups {
  readonly #cluster: ClusterSimulation
  readonly #clients: DisasterClients
  readonly #random: SimRandom
  /** The backup location. Every backup after the first one in a location is incremental. */
  #files = new MemoryBackupFiles()
  readonly #completed: DisasterBackup[] = []
  #isRunning = false

  constructor(cluster: ClusterSimulation, clients: DisasterClients, random: SimRandom) {
    this.#cluster = cluster
    this.#clients = clients
    this.#random = random
  }

  get count(): number {
    return this.#completed.length
  }

  /** Uses a new location for later backups. This is necessary after `recover-quorum`, which changes the cluster id. */
  changeLocation(): void {
    this.#files = new MemoryBackupFiles()
  }

  /** Backs up a healthy cluster, which must succeed. */
  take(): void {
    const cluster = this.#cluster
    cluster.until('the previous backup ends', 120_000, () => !this.#isRunning)
    const error = cluster.finish(this.#backUp())
    if (error !== null) throw new ClusterInvariantError(`D6: the backup of a healthy cluster failed: ${error}`)
  }

  /** Starts a backup that runs at some point during the next seconds, and that may fail. */
  startSoon(): void {
    const cluster = this.#cluster
    this.#isRunning = true
    cluster
      .sleep(this.#random.exponential(4_000))
      .then(() => this.#backUp())
      .then(
        () => (this.#isRunning = false),
        (error: Error) => cluster.fail(error.stack ?? error.message),
      )
  }

  /** Restores a backup into a new cluster, and returns that backup. The latest one is the most likely. */
  restoreInto(target: ClusterSimulation): DisasterBackup {
    const random = this.#random
    const backup = random.chance(0.6) ? this.#completed.at(-1)! : random.pick(this.#completed)
    const clock = new SimClock(target.world)
    for (const one of [clock, ...target.brokers.map(({ disk }) => disk.clock)])
      one.wallOffsetMs += this.#cluster.world.now + BACKUP_AGE_MS
    target.form()
    const context = createToolContext(backup.files, clock, random)
    const tool = connectTool(requesterFor(target, random), clock)
    const run = new RestoreRun(context, tool, target.finish(openBackup(context)), false)
    target.finish(run.prepare())
    target.finish(run.restore())
    // Coordinators rewind most offsets at once, so few cuts contain an offset that depends on the history.
    for (const { id, name, partitions } of target.image!.topics()) {
      for (const { partition, losses } of partitions) {
        if (lossEpochOf(losses) < lossEpochOf(backup.image?.losses(id, partition)))
          throw new ClusterInvariantError(`${name}/${partition} lacks an accepted loss`)
      }
    }
    return backup
  }

  /** Runs one backup. Resolves to the error message if it fails. */
  async #backUp(): Promise<string | null> {
    const cluster = this.#cluster
    const clock = new SimClock(cluster.world)
    const tool = connectTool(requesterFor(cluster, this.#random), clock)
    const files = this.#files
    let observed!: Omit<DisasterBackup, 'files'>
    const takeCut: typeof tool.takeCut = async (id) => {
      const acknowledged = new Set(this.#clients.acknowledged.keys())
      const { image } = cluster
      const cut = await tool.takeCut(id)
      observed = { image, acknowledged, received: structuredClone(this.#clients.received) }
      return cut
    }
    try {
      const context = createToolContext(files, clock, this.#random)
      cluster.say(`backup completed: ${JSON.stringify(await new BackupRun(context, { ...tool, takeCut }).run())}`)
      this.#completed.push({ ...observed, files: new MemoryBackupFiles(files.files) })
      return null
    } catch (error) {
      if (!(error instanceof BackupError)) throw error
      cluster.say(`backup failed: ${error.message}`)
      return error.message
    }
  }
}
