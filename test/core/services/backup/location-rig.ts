// Runs the backup tool against a model of a cluster, and can stop a command at any of its file operations.

import { expect } from 'bun:test'
import { NEWEST_FEATURE_LEVEL, type TopicConfigPatch } from '../../../../src/core/cluster/metadata/index.ts'
import { concatBytes, type TopicId } from '../../../../src/core/foundation/base/index.ts'
import {
  type BackupCluster,
  type BackupFiles,
  BackupRun,
  type BackupToolContext,
  describePoints,
  openBackup,
  prepareRestore,
  verifyAllPoints,
} from '../../../../src/core/services/backup/index.ts'
import { StateBatchEncoder } from '../../../../src/core/services/coordinator/index.ts'
import { baseOffsetOf, batchBytesOf, writeLeaderAssignedFields } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { createToolContext, MemoryBackupFiles } from '../../../sim/cluster/backup/tool.ts'
import { SimRandom } from '../../../sim/random.ts'
import { readOldBackup } from '../../../support/old-data/index.ts'

export const KEEP_MS = 60_000

/** Runs before each file operation, such as "put naru-backup.manifest". It can delay the operation, or fail it. */
export type Interceptor = (operation: string) => unknown
/** The batches of each topic's only partition. Each batch has one record. */
type Logs = ReadonlyMap<string, readonly Uint8Array[]>

const encoder = new StateBatchEncoder(bunCodec, new SimClock())

export class LocationRig {
  readonly clock = new SimClock()
  readonly store = new MemoryBackupFiles()
  readonly warnings: string[] = []
  readonly logs = new Map<string, readonly Uint8Array[]>()
  /** The log start offset of each trimmed topic. */
  readonly startOffsets = new Map<string, number>()
  config: TopicConfigPatch = { retentionMs: -1 }
  filesPerMerge: number | undefined
  /** Replaces methods of the model during a backup. */
  readonly cluster: Partial<BackupCluster> = {}
  clusterId = 'source'
  brokerOffsetMs = 0
  hasConditionalWrites = true
  readonly #random = new SimRandom(1, 'tool')
  readonly #cuts = new Map<string, Logs>()
  #written = 0

  /** Topics are named with one letter. */
  write(...topics: string[]): this {
    for (const topic of topics) {
      const log = this.logs.get(topic) ?? []
      const batch = encoder.encodeBatch([{ key: Uint8Array.of(1), value: Buffer.from(`${++this.#written}`) }]).slice()
      writeLeaderAssignedFields(batch, 0, log.length, this.clock.now() + this.#written, 1)
      this.logs.set(topic, [...log, batch])
    }
    return this
  }

  drop(topic: string): this {
    this.logs.delete(topic)
    return this
  }

  pass(ms: number): this {
    this.clock.wallOffsetMs += ms
    return this
  }

  /** Replaces the location with one of old-data/recipes.ts.txt, whose recipe has taken the same steps as this rig. */
  useOldFiles(name: string): this {
    this.store.files.clear()
    for (const [file, bytes] of readOldBackup(name)) this.store.files.set(file, bytes)
    return this
  }

  names(prefix = ''): string[] {
    return [...this.store.files.keys()].filter((name) => name.startsWith(prefix))
  }

  tool(intercept?: Interceptor): BackupToolContext {
    const { store } = this
    const step = async <T>(operation: string, run: () => T | Promise<T>): Promise<T> => {
      await intercept?.(operation)
      return run()
    }
    const files: BackupFiles = {
      location: store.location,
      put: (name, bytes) => step(`put ${name}`, () => store.put(name, bytes)),
      read: (name, start, end) => step(`read ${name}`, () => store.read(name, start, end)),
      readAll: (name) => step(`read ${name}`, () => store.readAll(name)),
      remove: (name) => step(`remove ${name}`, () => store.remove(name)),
      // A listing promises no order.
      list: (prefix) => step(`list ${prefix}`, async () => new Map([...(await store.list(prefix))].reverse())),
      replace: async (name, bytes, head) => {
        if (this.hasConditionalWrites) return step(`put ${name}`, () => store.replace(name, bytes, head))
        if (!(await step(`read ${name}`, () => store.hasHead(name, head)))) return false
        await files.put(name, bytes)
        return true
      },
    }
    return { ...createToolContext(files, this.clock, this.#random, this.warnings), filesPerMerge: this.filesPerMerge }
  }

  backUp(keepMs?: number, intercept?: Interceptor): ReturnType<BackupRun['run']> {
    return new BackupRun(this.pass(1).tool(intercept), { ...this.#connect(), ...this.cluster }).run(keepMs)
  }

  /** Restores a point, and compares the batches with those that the source had at its cut. */
  async restore(point?: string | number, intercept?: Interceptor): Promise<string> {
    const restored = new Map<string, Uint8Array[]>()
    const { run } = await prepareRestore(
      this.tool(intercept),
      this.#connect(restored),
      point === undefined ? {} : { point },
    )
    const { id } = await run.restore()
    expect(flatten(restored)).toEqual(flatten(this.#cuts.get(id)!))
    return id
  }

  async verify(intercept?: Interceptor): Promise<readonly string[]> {
    const tool = this.tool(intercept)
    return (await verifyAllPoints(tool, await openBackup(tool))).damaged
  }

  /** Verifies and restores every kept point. Returns their ids, oldest first. */
  async expectIntact(): Promise<string[]> {
    expect(await this.verify()).toEqual([])
    const { points } = await describePoints(this.tool(), await openBackup(this.tool()))
    return Promise.all(points.map(({ id }) => this.restore(id)))
  }

  #connect(restored = new Map<string, Uint8Array[]>()): BackupCluster {
    return {
      address: 'model',
      updateLease: async () => {},
      reportCompletion: async () => {},
      restore: async () => ({ warnings: [], target: { hasArchive: false, hasKafkaListener: false, brokerCount: 1 } }),
      takeCut: async (backup) => {
        this.#cuts.set(
          backup,
          new Map(Array.from(this.logs, ([name, log]) => [name, log.slice(this.startOffsets.get(name))])),
        )
        const topics = Array.from(this.logs, ([name, { length }]) => ({
          id: name.repeat(20) as TopicId,
          name,
          partitionCount: 1,
          replicationFactor: 1,
          config: this.config,
          createdAt: 0,
          removed: [],
          retiring: [],
          partitions: [
            {
              partition: 0,
              leaderEpoch: 1,
              startOffset: this.startOffsets.get(name) ?? 0,
              stableOffset: length,
              endOffset: length,
              compactedOffset: 0,
              bytes: 0,
            },
          ],
        }))
        const [{ clusterId }, featureLevel] = [this, NEWEST_FEATURE_LEVEL]
        const createdAt = this.clock.now() + this.brokerOffsetMs
        return { clusterId, featureLevel, createdAt, nextEpoch: 2, topicDefaults: {}, metadata: [], topics }
      },
      read: async ({ backup, topicId, from }) => ({
        kind: 'batches',
        bytes: this.#cuts
          .get(backup)!
          .get(topicId[0])!
          .find((batch) => baseOffsetOf(batch, 0) === from)!,
        compactedOffset: 0,
      }),
      append: async ({ topicId: [topic], bytes, startOffset }) => {
        const log = restored.getOrInsert(topic, [])
        for (let at = 0; at < bytes.length; at += log.at(-1)!.length)
          log.push(bytes.slice(at, at + batchBytesOf(bytes, at)))
        if (startOffset > 0) log.splice(0, startOffset - baseOffsetOf(log[0], 0))
        return log.length === 0 ? 0 : baseOffsetOf(log[0], 0) + log.length
      },
    }
  }
}

function flatten(logs: Logs): Record<string, string> {
  return Object.fromEntries(Array.from(logs, ([topic, batches]) => [topic, concatBytes(batches).toHex()]))
}

export interface StoppedCommand<Result> {
  /** Null if the command has ended before the stop. */
  readonly operation: string | null
  resume(): Promise<Result | Error>
}

/** Runs a command up to the operation with this number, or up to the first that starts with this text. */
export async function stopAt<Result>(
  stop: number | string,
  command: (intercept: Interceptor) => Promise<Result>,
): Promise<StoppedCommand<Result>> {
  const [stopped, resumed] = [Promise.withResolvers<string>(), Promise.withResolvers<void>()]
  let count = 0
  let isStopped = false
  const result = command((operation) => {
    isStopped ||= typeof stop === 'number' ? count++ === stop : operation.startsWith(stop)
    if (isStopped) stopped.resolve(operation)
    return isStopped && resumed.promise
  }).catch((error: Error) => error)
  return {
    operation: await Promise.race([stopped.promise, result.then(() => null)]),
    resume() {
      resumed.resolve()
      return result
    },
  }
}
