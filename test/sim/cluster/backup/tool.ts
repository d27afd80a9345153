// Connects the backup tool to simulated brokers and to files in memory.

import {
  type LiveCluster,
  type RunningCluster,
  BackupError,
  type BackupFiles,
  type BackupRefusal,
  type BackupToolContext,
  FILE_HEAD_BYTES,
  UnfinishedRestoreError,
} from '../../../../src/core/services/backup/index.ts'
import type { Broker } from '../../../../src/core/broker/index.ts'
import { TOPIC_RESTORE_PREFIX, type TopicPartitionId } from '../../../../src/core/cluster/metadata/index.ts'
import type { Clock } from '../../../../src/core/foundation/ports/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import type { SimClock } from '../../clock.ts'
import type { SimRandom } from '../../random.ts'
import type { ClusterSimulation } from '../cluster.ts'
import type { SimBroker } from '../sim-broker.ts'

const REQUEST_TIMEOUT_MS = 15_000
const RETRY_DELAY_MS = 200
const ATTEMPTS_MAX = 150

export class MemoryBackupFiles implements BackupFiles {
  readonly location = 'memory'
  readonly files: Map<string, Uint8Array>
  /** The number of writes that succeed before the storage fails. */
  writesLeft = Infinity

  constructor(files: Iterable<[string, Uint8Array]> = []) {
    this.files = new Map(files)
  }

  async put(name: string, bytes: Uint8Array) {
    if (this.writesLeft-- <= 0) throw new BackupError('the storage has failed')
    this.files.set(name, bytes.slice())
  }

  hasHead(name: string, head: Uint8Array | null): boolean {
    return this.files.get(name)?.subarray(0, FILE_HEAD_BYTES).toHex() === head?.toHex()
  }

  async replace(name: string, bytes: Uint8Array, head: Uint8Array | null) {
    if (!this.hasHead(name, head)) return false
    await this.put(name, bytes)
    return true
  }

  async read(name: string, start: number, end: number) {
    return this.files.get(name)?.slice(start, end) ?? null
  }

  readAll(name: string) {
    return this.read(name, 0, Infinity)
  }

  async remove(name: string) {
    this.files.delete(name)
  }

  async list(prefix: string) {
    const sizes = new Map<string, number>()
    for (const [name, { length }] of this.files) if (name.startsWith(prefix)) sizes.set(name, length)
    return sizes
  }
}

export function createToolContext(files: BackupFiles, clock: Clock, random: SimRandom, warnings: string[] = []) {
  return {
    files,
    clock,
    random,
    codec: bunCodec,
    formatTime: String,
    warn: (message) => void warnings.push(message),
    startTransfer: () => ({ add() {}, skip() {}, end() {} }),
  } satisfies BackupToolContext
}

/** Runs a request on a broker. Resolves to null if the broker is down, ends or does not respond in time. */
export function requestAt<T>(
  cluster: ClusterSimulation,
  at: SimBroker | null | undefined,
  run: (broker: Broker) => T | Promise<T>,
): Promise<T | null> {
  const life = at?.life
  if (!life?.broker) return Promise.resolve(null)
  return new Promise<T | null>((resolve, reject) => {
    const forget = life.onEnd(() => resolve(null))
    cluster.world.after(REQUEST_TIMEOUT_MS, () => resolve(null))
    life.clock.turn(() => {
      Promise.try(() => run(life.broker!))
        .then(resolve, (error) => (life.hasEnded ? resolve(null) : reject(error)))
        .finally(forget)
    })
  })
}

/** Runs a request on a random broker. */
export function requestAtAny<T>(
  cluster: ClusterSimulation,
  random: SimRandom,
  run: (broker: Broker) => T | Promise<T>,
) {
  return requestAt(cluster, random.pick(cluster.brokers), run)
}

/** Repeats a request until it has a result. */
export function insist<T>(cluster: ClusterSimulation, what: string, run: () => Promise<T | null | false>): T {
  for (let attempt = 0; attempt < 200; attempt++) {
    const result = cluster.finish(run())
    if (result !== null && result !== false) return result
    cluster.pass(200)
  }
  throw new Error(`B6: ${what} is not possible`)
}

export function leaderOf({ image, brokers }: ClusterSimulation, { topicId, partition }: TopicPartitionId) {
  const leader = image?.topicById(topicId)?.partitions.find((one) => one.partition === partition)?.leader
  return brokers.find(({ nodeId }) => nodeId === leader)
}

/** Sends one request to the leader of a partition, or to any broker. Resolves to null if there is no response. */
export type BrokerRequester = <T>(to: TopicPartitionId | null, run: (broker: Broker) => Promise<T>) => Promise<T | null>

export function requesterFor(cluster: ClusterSimulation, random: SimRandom): BrokerRequester {
  return (to, run) => requestAt(cluster, (to && leaderOf(cluster, to)) ?? random.pick(cluster.brokers), run)
}

/** Calls the backup service of brokers directly, and retries the errors that the CLI retries. */
export function connectTool(request: BrokerRequester, clock: SimClock): RunningCluster {
  async function retry<T extends object>(
    to: TopicPartitionId | null,
    run: (broker: Broker) => Promise<T | BackupRefusal>,
  ) {
    let reply: T | BackupRefusal | null = null
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      reply = await request(to, run)
      const refusal = reply as BackupRefusal | null
      if (refusal?.kind === 'backup-conflict' && refusal.restoreId !== undefined)
        throw new UnfinishedRestoreError(refusal.detail, refusal.restoreId)
      if (refusal?.kind === 'backup-conflict')
        throw new BackupError(
          refusal.detail,
          refusal.why === 'cut-expired' || refusal.why === 'erased' ? refusal.why : 'failed',
        )
      if (refusal !== null && refusal.kind !== 'backup-unavailable' && refusal.kind !== 'no-space') return reply as T
      await new Promise<void>((resolve) => clock.after(RETRY_DELAY_MS, resolve))
    }
    throw new BackupError(`the cluster is unavailable: ${JSON.stringify(reply)}`)
  }
  return {
    address: 'simulated',
    takeCut: (backup) => retry(null, ({ backups }) => backups.takeCut(backup)),
    updateLease: async (backup, isReleased) => {
      await request(null, ({ backups }) => backups.updateLease(backup, isReleased))
    },
    reportCompletion: async (_, createdAt) => {
      await request(null, ({ backups }) => backups.recordCompletion(createdAt))
    },
    read: (read) => retry(read, ({ backups }) => backups.read(read)),
    restore(step) {
      const whole = { topics: [], metadata: [], finish: [], ...step }
      return retry<{ warnings: readonly string[] }>(null, ({ backups }) => backups.restore(whole))
    },
    async describe(names) {
      const step = { backup: TOPIC_RESTORE_PREFIX, topics: [], metadata: [], finish: [], names }
      return (await retry<{ live?: LiveCluster }>(null, ({ backups }) => backups.restore(step))).live!
    },
    async importState(state) {
      await retry(null, async ({ backups }) => {
        const result = await backups.importState(state)
        return result.kind === 'not-coordinator' ? { kind: 'backup-unavailable', detail: 'no coordinator' } : result
      })
    },
    async append(append) {
      const reply = await retry<{ endOffset: number | null }>(append, async ({ backups }) => {
        // Like the HTTP layer, wait for the metadata of a new topic, and let only the leader append.
        if ((await backups.remoteLeaderAddress(append)) !== null)
          return { kind: 'backup-unavailable', detail: 'no leader' }
        return backups.append({ ...append, bytes: append.bytes.slice() })
      })
      return reply.endOffset
    },
  }
}
