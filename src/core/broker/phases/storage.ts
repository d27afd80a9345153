// The first phase of a start: the clocks, the disk and the data folder.

import {
  BufferOwners,
  type MemoryBudgets,
  memoryBudgetsFor,
  type StateBudgets,
  stateBudgetsFor,
  WeightedSemaphore,
} from '../../foundation/base/index.ts'
import type { ClusterImage } from '../../cluster/metadata/index.ts'
import { VitalsMeter, ClusterClock } from '../../cluster/membership/index.ts'
import { Timers, JumpResistantClock } from '../../foundation/timers/index.ts'
import { BatchMapPool, type LogContext, RecentWritesCache, SkipIndexPool } from '../../storage/log/index.ts'
import type { Meter } from '../../foundation/ports/index.ts'
import { DataFolder, type DataFolderIdentity, DiskSpaceMonitor, GroupCommit } from '../../storage/volume/index.ts'
import { BrokerLifecycle } from '../broker-lifecycle.ts'
import type { BrokerOptions } from '../options.ts'

export interface StorageComponents {
  readonly identity: DataFolderIdentity
  readonly folder: DataFolder
  readonly budgets: StateBudgets & MemoryBudgets
  readonly lifecycle: BrokerLifecycle
  readonly clock: ClusterClock
  readonly timers: Timers
  readonly space: DiskSpaceMonitor
  readonly vitals: VitalsMeter | undefined
  readonly commits: GroupCommit
  readonly logContext: LogContext
}

export async function openStorage(options: BrokerOptions, image: () => ClusterImage): Promise<StorageComponents> {
  const { codec, events, random, settings, cluster, halt } = options
  const { memoryBytes = Infinity, requestBytesMax } = settings
  const budgets = {
    ...stateBudgetsFor(memoryBytes),
    ...memoryBudgetsFor(memoryBytes, requestBytesMax),
    ...settings.budgets,
  }
  const timers = new Timers(options.clock)
  const clock: ClusterClock = new ClusterClock({
    host: new JumpResistantClock(options.clock, events),
    peers: cluster?.peers ?? null,
    timers,
    events,
    image,
  })
  const space = new DiskSpaceMonitor(options.disk, events)
  const vitals = cluster && new VitalsMeter(options.disk, options.clock, space, (...given) => commits.syncNow(...given))
  const disk = vitals?.disk ?? options.disk
  const commits: GroupCommit = new GroupCommit(
    disk,
    options.clock,
    options.meter,
    halt,
    new BufferOwners(options.freeing),
  )
  const lifecycle = new BrokerLifecycle()
  const folder = await DataFolder.open({ disk, codec, random, events }, {}, settings.foreignFiles)
  const { identity } = folder
  const recent = new RecentWritesCache(options.recentBytesMax ?? budgets.recentBytesMax, commits.buffers)
  registerBudgetMetrics(options.meter, 'recent-writes', recent.limitBytes, () => recent.usedBytes)
  const diskReads = new WeightedSemaphore('disk reads for clients', budgets.diskReadBytesMax)
  registerBudgetMetrics(options.meter, 'disk-reads', diskReads.limit, () => diskReads.used)
  const skipIndexes = new SkipIndexPool(budgets.skipIndexBytesMax, codec, settings.skipIndexShape)
  // A full index is harmless, so it is not among the memory pools, which deployed rules alert on.
  options.meter.gauge('naru_skip_index_bytes', () => skipIndexes.usedBytes)
  options.meter.gauge('naru_skip_index_limit_bytes', () => skipIndexes.limitBytes)
  const logContext: LogContext = {
    disk,
    codec,
    clock,
    events,
    commits,
    space,
    recent,
    skipIndexes,
    batchMaps: new BatchMapPool(budgets.batchMapBytesMax, codec, settings.batchPieceBytes),
    diskReads,
    directBytesMin: options.directBytesMin,
  }
  return { identity, folder, budgets, lifecycle, clock, timers, space, vitals, commits, logContext }
}

export function registerBudgetMetrics(meter: Meter, pool: string, limitBytes: number, usedBytes: () => number): void {
  meter.gauge('naru_budget_used_bytes', usedBytes, { pool })
  meter.gauge('naru_budget_limit_bytes', () => limitBytes, { pool })
}
