// Creates the components of a broker, wires them together and opens them in order.
//
// The order matters. The data folder's identity is read first. The metadata log opens next, and its epoch becomes the
// leader epoch of this run. The broker then registers, so that the controller knows about the restart, and only then
// opens the replicas listed in the metadata. `Broker.start` is the only caller.

import {
  type BufferFreeing,
  BufferOwners,
  limits,
  type StateBudgets,
  stateBudgetsFor,
  yieldToEventLoop,
} from '../foundation/base/index.ts'
import { type ClusterImage, hasFeature, type InternalTopic, type TopicDefaults } from '../cluster/metadata/index.ts'
import {
  type BrokerClusterOptions,
  CleanShutdownMarker,
  ClusterMember,
  MetadataService,
  ProducerIdAllocator,
  type FeatureUpgradePolicy,
  ClusterTimeline,
  VitalsMeter,
  ClusterClock,
} from '../cluster/membership/index.ts'
import { Timers, JumpResistantClock } from '../foundation/timers/index.ts'
import { type LogContext, RecentWritesCache } from '../storage/log/index.ts'
import {
  type Clock,
  type Codec,
  type CronEvaluator,
  type Disk,
  type EventLogger,
  type Meter,
  NO_CRON_EVALUATOR,
  NO_PEER_NETWORK,
  NO_PUSH_SENDER,
  type PushSender,
  type Random,
} from '../foundation/ports/index.ts'
import { replicaIdOf } from '../cluster/raft/index.ts'
import { DataFolder, type DataFolderIdentity, DiskSpaceMonitor, GroupCommit } from '../storage/volume/index.ts'
import { type ArchiveStorageOptions, ArchiveService, ARCHIVE_PROTOCOL } from '../services/archive/index.ts'
import { BACKUP_PROTOCOL, BackupService } from '../services/backup/index.ts'
import { FetchService } from '../data/fetch/index.ts'
import { ARCHIVE_READER_PACING, ReaderScheduler, FetchWaitManager } from '../data/contracts/index.ts'
import { GroupService, GROUP_PROTOCOL } from '../services/groups/index.ts'
import {
  AppendSendWindows,
  LeaderLocator,
  PeerDataTransport,
  RemoteIdempotencyKeys,
  RemoteFetchManager,
  RemotePartitionAdmin,
} from '../data/forwarding/index.ts'
import { PeerRequestHandler } from './peer-request-handler.ts'
import { KeyService } from '../services/keys/index.ts'
import { IdempotencyKeyPool, KeyIndexBudget } from '../storage/partition/index.ts'
import { ProduceService } from '../data/produce/index.ts'
import { ReplicaRepairManager, Scrubber, type ScrubSettings } from '../data/repair/index.ts'
import {
  ReplicaMaintenance,
  PartitionLimitEnforcer,
  TOPICS_FOLDER,
  ReplicaManager,
  type DataFolderRollbackStatus,
  BrokerStartHistory,
  TopicRouter,
  BrokerThroughputMetrics,
  DEFERRED_PARTITIONS_MIN,
  DeferredTopics,
  shouldDeferTopics,
} from '../data/replicas/index.ts'
import { GroupRetryService } from '../services/redelivery/index.ts'
import { ATTEMPT_PROTOCOL, AttemptHistory } from '../services/attempts/index.ts'
import {
  createQueueTopicLookup,
  QueueService,
  QUEUE_PROTOCOL,
  DEAD_LETTER_USAGE_PROTOCOL,
  DeadLetterUsage,
  ResultEvictor,
  RESULTS_PROTOCOL,
} from '../services/queues/index.ts'
import { ScheduleService, SCHEDULE_PROTOCOL } from '../services/schedules/index.ts'
import { ReplicationManager } from '../data/replication/index.ts'
import { BrokerLifecycle } from './broker-lifecycle.ts'
import {
  TransactionMarkerWriter,
  LostMarkerRepair,
  DeferredTransactionHandle,
  TransactionService,
  TRANSACTION_PROTOCOL,
} from '../services/transactions/index.ts'
import { type CoordinatorServiceLifecycle, PeerCommandRegistry } from '../services/coordinator/index.ts'
import { PartitionResumer, PartitionSealer, TopicCommandService } from '../services/topics/index.ts'

export interface BrokerOptions {
  disk: Disk
  clock: Clock
  random: Random
  codec: Codec
  meter: Meter
  events: EventLogger
  /** Frees received buffers as soon as they have no owner. If absent, they are left to the garbage collector. */
  freeing?: BufferFreeing
  /** Evaluates cron expressions. If absent, schedules can repeat only at fixed intervals. */
  cronTimes?: CronEvaluator
  /** Sends the outgoing HTTP requests of push queues. If absent, every push URL is denied. */
  pushSender?: PushSender
  settings: BrokerSettings
  /** The cluster configuration. Absent for a standalone broker. */
  cluster?: BrokerClusterOptions
  /**
   * Terminates the process after a failed sync, or in any other state in which the broker could acknowledge data that
   * is not stored. Returns only in tests.
   */
  halt: (why: string, error: unknown) => void
  /** Number of bytes by which the metadata log must grow to trigger a snapshot. Defaults to 16 MiB. */
  metadataSnapshotBytes?: number
  /** Number of bytes by which a `__schedules` partition must grow to trigger a snapshot of its state. */
  scheduleSnapshotBytes?: number
  /** Overrides the size of the recent-writes cache, for tests. */
  recentBytesMax?: number
  /** Overrides the size from which batches are written and cached without a copy, for tests. */
  directBytesMin?: number
}

export interface BrokerSettings {
  /** Whether producing to a nonexistent topic creates the topic. */
  autoCreateTopics: boolean
  /** Default settings for new topics. */
  topicDefaults: TopicDefaults
  /** Files in the data folder that belong to the edge layer, such as the lock file. */
  foreignFiles: readonly string[]
  /** Maximum number of groups with their own metric series. Defaults to 100. */
  trackedGroupsMax?: number
  /** Maximum number of open partitions on this broker. Defaults to 50,000. */
  partitionsMax?: number
  /** The number of partitions from which a standalone broker opens its topics after it is ready. Defaults to 500. */
  deferredPartitionsMin?: number
  /**
   * The total rate limit for all replicas that are catching up or being moved. There is no limit if it is 0 or absent.
   */
  replicationBytesPerS?: number
  /** The memory of the host or container, which the budgets follow. Unlimited by default. */
  memoryBytes?: number
  /** Overrides single budgets, for tests. */
  budgets?: Partial<StateBudgets>
  /** Overrides the maximum number of indexed keys in one partition, for tests. */
  indexedKeysPerPartitionMax?: number
  indexedKeysMax?: number
  /** Settings for the background verification of log checksums. If absent, that verification is disabled. */
  scrub?: ScrubSettings
  /** The object storage to which closed segments are copied. If absent, archiving is disabled. */
  archive?: ArchiveStorageOptions
  /**
   * Controls when the feature level is raised automatically. The default, `lone`, raises it only if this broker forms
   * the cluster or is its only member.
   */
  raisePolicy?: FeatureUpgradePolicy
}

/** The components of a running broker. */
export interface BrokerComponents {
  readonly identity: DataFolderIdentity
  readonly lifecycle: BrokerLifecycle
  readonly clock: ClusterClock
  readonly timers: Timers
  readonly space: DiskSpaceMonitor
  readonly commits: GroupCommit
  readonly waiting: FetchWaitManager
  readonly traffic: BrokerThroughputMetrics
  readonly metadata: MetadataService
  readonly member: ClusterMember
  readonly producerIds: ProducerIdAllocator
  readonly replicas: ReplicaManager
  readonly startup: DeferredTopics
  readonly replication: ReplicationManager
  readonly maintenance: ReplicaMaintenance
  readonly repairs: ReplicaRepairManager
  readonly scrubber: Scrubber | null
  readonly routes: TopicRouter
  readonly topicCommands: TopicCommandService
  readonly producePath: ProduceService
  readonly fetchPath: FetchService
  readonly keys: KeyService
  readonly keyIndexBudget: KeyIndexBudget
  readonly idempotencyKeys: IdempotencyKeyPool
  readonly peerRequestHandler: PeerRequestHandler
  readonly budgets: StateBudgets
  readonly groups: GroupService
  readonly queues: QueueService
  readonly attempts: AttemptHistory
  readonly deadLetterUsage: DeadLetterUsage
  readonly retries: GroupRetryService
  readonly schedules: ScheduleService
  readonly transactions: TransactionService
  readonly archives: ArchiveService
  readonly backups: BackupService
  /** The services that follow topic changes. Most keep their state in an internal topic. */
  readonly services: readonly CoordinatorServiceLifecycle[]
  /** Records whether the broker shut down cleanly. Null on a standalone broker. */
  readonly cleanStop: CleanShutdownMarker | null
  /** Records broker starts, to detect a rolled-back data folder. Null on a standalone broker. */
  readonly starts: BrokerStartHistory | null
}

const TRACKED_GROUPS_MAX = 100
const METADATA_SNAPSHOT_BYTES = 16 << 20
/**
 * Default log growth between two snapshots of a `__schedules` partition. Replaying this many bytes takes about a third
 * of a second.
 */
const SCHEDULE_SNAPSHOT_BYTES = 32 << 20

export async function startBrokerComponents(options: BrokerOptions): Promise<BrokerComponents> {
  const { codec, events, random, settings, cluster, halt } = options
  const { topicDefaults } = settings
  const budgets = { ...stateBudgetsFor(settings.memoryBytes ?? Infinity), ...settings.budgets }
  const timers = new Timers(options.clock)
  const clock: ClusterClock = new ClusterClock({
    host: new JumpResistantClock(options.clock, events),
    peers: cluster?.peers ?? null,
    timers,
    events,
    image: () => metadata.image,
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
  const waiting = new FetchWaitManager(options.clock, timers, commits)
  const traffic = new BrokerThroughputMetrics()
  const lifecycle = new BrokerLifecycle()
  const isReady = (): boolean => lifecycle.phase === 'ready'
  const isStandalone = cluster === undefined
  const peers = cluster?.peers ?? NO_PEER_NETWORK

  const folder = await DataFolder.open({ disk, codec, random, events }, {}, settings.foreignFiles)
  const { identity } = folder
  const { nodeId } = identity
  const recent = new RecentWritesCache(options.recentBytesMax ?? limits.RECENT_BYTES_MAX, commits.buffers)
  registerBudgetMetrics(options.meter, 'recent-writes', recent.limitBytes, () => recent.usedBytes)
  const logContext: LogContext = {
    disk,
    codec,
    clock,
    events,
    commits,
    space,
    recent,
    directBytesMin: options.directBytesMin,
  }
  const joins = cluster?.joins ?? false
  const isUsed = folder.isUsed || disk.list(TOPICS_FOLDER).length > 0
  const metadata = await MetadataService.open({
    world: logContext,
    random,
    nodeId,
    replica: replicaIdOf(nodeId, identity.directoryId),
    joins,
    isUsed,
    peers,
    defaults: topicDefaults,
    isTimeKnown: () => clock.isTimeKnown,
    rebuildAfterMs: cluster?.rebuildAfterMs,
    snapshotBytes: options.metadataSnapshotBytes ?? METADATA_SNAPSHOT_BYTES,
    halt,
  })
  const { raisePolicy = 'lone' } = settings
  const quorum = { identity, cluster: cluster ?? null, peers, metadata, random, events, forms: !joins && !isUsed }
  const cleanStop = cluster === undefined ? null : new CleanShutdownMarker(disk, cluster.bootId ?? null)
  const uncleanFlush = cleanStop?.wasClean === false ? (topicDefaults.config.flush ?? 'group') : null
  if (uncleanFlush !== null)
    events.warn('unclean-start', { why: 'the host crashed or lost power while the broker was running' })
  const member = new ClusterMember({
    ...quorum,
    timers,
    raisePolicy,
    damaged: () => replicas.ineligibleReplicas(),
    vitals,
    uncleanFlush,
  })
  const starts = isStandalone ? null : new BrokerStartHistory(logContext, member.incarnationId)
  if (starts?.exists === true) await starts.recordStart()
  await member.register()
  if (hasFeature(metadata.image, 'recovery')) await starts?.recordStart()
  const previous = metadata.image.broker(nodeId)?.previousIncarnationId
  const isNew = !isUsed && previous === undefined
  const folderState: DataFolderRollbackStatus = starts === null || isNew ? 'current' : starts.classifyFolder(previous)
  if (folderState === 'rolled-back') events.warn('data-folder-rolled-back', { nodeId })
  await cleanStop?.begin()
  await folder.markUsed()
  await clock.start()

  const { forwarding } = member
  const producerIds = new ProducerIdAllocator({ forwarding, barrier: member.barrier, metadata, isAlone: isStandalone })
  const replication = new ReplicationManager({
    nodeId,
    peers,
    timers,
    clock,
    random,
    events,
    forwarding,
    commits,
    image: () => metadata.image,
    localPartitions: () => replicas.localPartitions(),
    localPartition: (topicId, partition) => replicas.localPartition(topicId, partition),
    onLogConfirmed: (localPartition) => {
      replicas
        .activateLeader(localPartition)
        .catch((error: unknown) => halt('a partition that this broker leads is unusable', error))
    },
    catchUpBytesPerS: settings.replicationBytesPerS ?? 0,
    hasLease: () => member.hasLease,
  })
  const { meter } = options
  const repairs = new ReplicaRepairManager({
    nodeId,
    peers,
    clock,
    timers,
    events,
    meter,
    halt,
    image: () => metadata.image,
    findLocalPartition: (topicId, partition) => replicas.localPartition(topicId, partition),
  })
  const keyIndexBudget = new KeyIndexBudget(
    random,
    settings.indexedKeysMax,
    settings.indexedKeysPerPartitionMax,
    budgets.indexedKeysSoftMax,
  )
  const idempotencyKeys = new IdempotencyKeyPool(budgets.idempotencyRangesMax)
  const replicas: ReplicaManager = new ReplicaManager({
    onDamaged: (localPartition) => repairs.onDamaged(localPartition),
    nodeId,
    traffic,
    world: logContext,
    space,
    keyIndexBudget,
    idempotencyKeys,
    topicDefaults: topicDefaults.config,
    onAdvance: (replica) => waiting.wake(replica.waitList),
    hasLease: () => member.hasLease,
    leadsNow: async (topicId, partition) => {
      if ((await member.catchUp()) !== null) return false
      const location = locator.locate(topicId, '', partition)
      return location.kind === 'led' && location.nodeId === nodeId
    },
    onRouted({ id, name, finalOffsets }) {
      // No record will arrive in a sealed partition to wake its readers.
      if (finalOffsets !== undefined) waiting.wakeTopic(id)
      for (const service of services) service.topicChanged(name)
    },
    onRemoved() {
      for (const service of services) service.topicRemoved?.()
    },
    featureLevel: () => metadata.image.featureLevel,
    isUnclean: cleanStop?.wasClean === false,
    folderState,
    replication,
  })
  const isClosing = (): boolean => lifecycle.phase === 'closing'
  const startup = new DeferredTopics({ clock: options.clock, replicas, isClosing, halt })
  const routes = new TopicRouter({ nodeId, isStandalone, topicDefaults, replicas, metadata, startup })
  const quota = new PartitionLimitEnforcer(settings.partitionsMax ?? limits.PARTITIONS_MAX, topicDefaults)
  const topicCommands = new TopicCommandService({
    timers,
    hasArchive: settings.archive !== undefined,
    isReady,
    space,
    quota,
    metadata,
    replicas,
    routes,
    startup,
    forwarding,
  })
  const peerTransport = new PeerDataTransport({ nodeId, peers, clock: options.clock, timers, random })
  const locator = new LeaderLocator(nodeId, () => metadata.image)
  const remoteDeps = { peers: peerTransport, locator, timers, waiting, windows: new AppendSendWindows() }
  const reads = new RemoteFetchManager(remoteDeps)
  const barrier = isStandalone ? null : member.barrier
  const fetchPath = new FetchService({
    barrier,
    waiting,
    codec,
    clock,
    routes,
    reads,
    timers,
    isReady,
    trims: new RemotePartitionAdmin(remoteDeps),
    hasLease: () => member.hasLease,
  })
  const isUpToDate = async (): Promise<boolean> => (await member.catchUp()) === null
  const producePath = new ProduceService({
    isUpToDate,
    codec,
    clock,
    timers,
    waiting,
    space,
    commits,
    producerIds,
    autoCreates: settings.autoCreateTopics,
    isReady,
    routes,
    pipes: remoteDeps,
    keys: new RemoteIdempotencyKeys(remoteDeps),
    submit: (command) => topicCommands.submit(command),
    refusalIn: async (transaction) => {
      return transaction === null || transaction instanceof DeferredTransactionHandle
        ? null
        : transactions.join(transaction, [], [])
    },
    joinTransaction: (transaction, topicId, partition) => transactions.join(transaction, [{ topicId, partition }], []),
  })
  const commands = new PeerCommandRegistry(peerTransport)
  const internal = { isUpToDate, openInternal: (topic: InternalTopic) => topicCommands.openInternal(topic) }
  const keys = new KeyService({
    nodeId,
    codec,
    routes,
    producePath,
    ...remoteDeps,
    isReady,
    barrier,
    yieldToEventLoop: () => yieldToEventLoop(clock),
    onFailure: (error) => events.error('place-failed', { error: String(error) }),
  })
  const groups: GroupService = new GroupService({
    nodeId,
    routes,
    fetchPath,
    ...internal,
    clock,
    codec,
    events,
    timers,
    hasLease: () => member.hasLease,
    trackedGroupsMax: settings.trackedGroupsMax ?? TRACKED_GROUPS_MAX,
    callRemoteCoordinator: commands.register(GROUP_PROTOCOL, (command) => groups.handlePeerCommand(command)),
    abortTransaction: ({ coordinator, ...of }) => {
      const id = { ...of, token: null }
      void transactions.end(coordinator, { id, by: 'successor', isCommitted: false, result: null, waitMs: 0 })
    },
    isTransactionOver: (transaction) => transactions.isOver(transaction),
  })

  const coordinated = {
    clock,
    codec,
    events,
    random,
    timers,
    producerIds,
    routes,
    hasLease: () => member.hasLease,
  }
  const transactions: TransactionService = new TransactionService({
    nodeId,
    ...coordinated,
    groups,
    callRemoteCoordinator: commands.register(TRANSACTION_PROTOCOL, (command) => transactions.handleLocally(command)),
    ...internal,
    markerWriter: new TransactionMarkerWriter({
      clock,
      codec,
      timers,
      routes,
      pipes: remoteDeps,
      isUpToDate,
      settleGroup: async (group, end) => (await groups.settle({ group, ...end })).kind === 'settled',
    }),
  })

  const archives: ArchiveService = new ArchiveService({
    clock,
    codec,
    events,
    random,
    timers,
    routes,
    callRemoteCoordinator: commands.register(ARCHIVE_PROTOCOL, (command) => archives.handleLocally(command)),
    meter: options.meter,
    storage: settings.archive ?? null,
    readerScheduler: new ReaderScheduler(clock, commits, ARCHIVE_READER_PACING),
    clusterId: identity.clusterId,
    topicDefaults: topicDefaults.config,
    topics: createQueueTopicLookup(routes),
    groups,
    isController: () => member.controller === nodeId,
    producedBytes: () => traffic.producedBytes,
    submit: (command) => topicCommands.submit(command),
    ...internal,
    hasLease: () => member.hasLease,
  })

  const schedules: ScheduleService = new ScheduleService({
    ...coordinated,
    producePath,
    callRemoteCoordinator: commands.register(SCHEDULE_PROTOCOL, (command) =>
      command.kind === 'keep-scheduled' ? schedules.scheduleForwarded(command) : schedules.scanPendingLocally(command),
    ),
    pipes: remoteDeps,
    meter: options.meter,
    disk,
    snapshotBytes: options.scheduleSnapshotBytes ?? SCHEDULE_SNAPSHOT_BYTES,
    cronTimes: options.cronTimes ?? NO_CRON_EVALUATOR,
    ...internal,
  })

  const backups: BackupService = new BackupService({
    nodeId,
    clusterId: identity.clusterId,
    clock,
    codec,
    random,
    timers,
    routes,
    traffic,
    isUpToDate,
    topicDefaults: topicDefaults.config,
    hasArchive: settings.archive !== undefined,
    isDiskLow: () => space.isLow,
    callRemoteBroker: commands.register(BACKUP_PROTOCOL, (command) => backups.handlePeerCommand(command)),
    pauseCommits: (partition, released, waitMs) => transactions.pauseCommits(partition, released, waitMs),
    pauseDeliveries: (partition, released) => schedules.pauseDeliveries(partition, released),
    submit: (command) => topicCommands.submit(command),
    trim: (topic, partition, beforeOffset) => fetchPath.trim(topic, partition, beforeOffset),
  })

  const attempts: AttemptHistory = new AttemptHistory({
    partitionBytesMax: budgets.attemptHistoryBytesMax,
    routes,
    callRemoteCoordinator: commands.register(ATTEMPT_PROTOCOL, (command) => attempts.handlePeerCommand(command)),
    clock,
    codec,
    events,
    meter,
    timers,
    ...internal,
    hasLease: () => member.hasLease,
    isDiskLow: () => space.isLow,
  })
  /**
   * Creates a topic that receives copies of failed records, such as a dead-letter topic. It is never compacted,
   * regardless of the defaults, because every copy must be retained and copies can have duplicate keys or no key.
   */
  const createTopicOfCopies = (name: string): Promise<unknown> =>
    topicCommands.submit({ kind: 'create-topic', name, config: { cleanup: 'delete' } })
  const queues: QueueService = new QueueService({
    stateBytesMax: budgets.queueStateBytesMax,
    attempts,
    keys,
    hasRunningBackup: () => backups.hasRunningBackup,
    pushSender: options.pushSender ?? NO_PUSH_SENDER,
    meter,
    schedules,
    routes,
    fetchPath,
    producePath,
    transactions,
    groups,
    callRemoteCoordinator: commands.register(QUEUE_PROTOCOL, (command) =>
      (command.by === 'groups' ? groups : queues).localMinRequiredOffsets(command),
    ),
    clock,
    codec,
    events,
    timers,
    random,
    createTopic: createTopicOfCopies,
    ...internal,
    hasLease: () => member.hasLease,
  })

  const image = (): ClusterImage => metadata.image
  const resumer = new PartitionResumer({ nodeId, timers, events, image, replicas, archives, forwarding, halt })
  const markerRepair = new LostMarkerRepair({
    clock,
    codec,
    timers,
    events,
    routes,
    transactions,
    localPartitions: () => replicas.localPartitions(),
  })
  const deadLetterUsage: DeadLetterUsage = new DeadLetterUsage({
    nodeId,
    clock,
    timers,
    image,
    queues,
    callRemoteBroker: commands.register(DEAD_LETTER_USAGE_PROTOCOL, (command) =>
      deadLetterUsage.countLocalQueues(command),
    ),
  })
  const resultEvictor: ResultEvictor = new ResultEvictor({
    nodeId,
    clock,
    codec,
    events,
    timers,
    image,
    queues,
    halt,
    budget: keyIndexBudget,
    localPartitions: () => replicas.localPartitions(),
    callRemoteBroker: commands.register(RESULTS_PROTOCOL, () => resultEvictor.listLocalTopics()),
  })

  // The archive service comes first, so that a topic's archived records are readable before any other service reads the
  // topic.
  const services: readonly CoordinatorServiceLifecycle[] = [
    archives,
    groups,
    queues,
    attempts,
    schedules,
    transactions,
    resumer,
    new PartitionSealer({ nodeId, clock, timers, routes, forwarding, halt }),
    markerRepair,
    resultEvictor,
  ]

  const retries = new GroupRetryService({
    groups,
    routes,
    timers,
    fetchPath,
    producePath,
    transactions,
    codec,
    schedules,
    createTopic: createTopicOfCopies,
  })

  const peerRequestHandler = new PeerRequestHandler({
    peers: peerTransport,
    routes,
    host: producePath,
    timers,
    waiting,
    fetchPath,
    isReady,
    keysUnderWay: producePath.keyLocks,
    keyLeader: keys.leader,
    commands,
    yieldToEventLoop: (run) => options.clock.yieldToEventLoop(run),
    onFailure: (error) => events.error('place-failed', { error: String(error) }),
  })
  peerTransport.serveWith(peerRequestHandler)
  registerPeerMetrics(options.meter, peerTransport, reads, peerRequestHandler)

  if (!isStandalone) {
    const timeline = new ClusterTimeline(options.clock, events, metadata.controller)
    metadata.onImage = (before, after) => timeline.record(before, after)
    metadata.onController((controller) => timeline.recordController(controller))
  }
  metadata.onBrokers = () => transactions.brokersChanged()
  metadata.startFollowing(
    async (delta) => {
      await replicas.follow(delta)
      locator.follow(delta)
    },
    async (changed) => {
      const isDone = await replicas.followAhead(changed)
      locator.follow({ changed, removed: [] })
      return isDone
    },
  )
  // A broker with a hung disk cannot store the metadata that replaces it, so it releases its clients by itself.
  member.onWithdrawal((isWithdrawn) => {
    replicas.setSuspended(isWithdrawn).catch((error: unknown) => halt('failed to suspend or resume the leaders', error))
    if (isWithdrawn) waiting.expireAll()
  })
  repairs.start()
  const { deferredPartitionsMin = DEFERRED_PARTITIONS_MIN } = settings
  const mayDefer = isStandalone && settings.archive === undefined
  await replicas.load(metadata.image, mayDefer && shouldDeferTopics(metadata.image, deferredPartitionsMin))
  replication.start()
  const maintenance = new ReplicaMaintenance(clock, timers, space, replicas, halt)
  maintenance.start()
  const scrubber =
    settings.scrub === undefined
      ? null
      : new Scrubber(settings.scrub, {
          clock,
          timers,
          random,
          events,
          meter,
          halt,
          localPartitions: () => replicas.localPartitions(),
        })
  const startServices = (): void => {
    scrubber?.start()
    for (const service of services) service.start()
  }
  if (replicas.hasDeferred) {
    startup.start(() => {
      startServices()
      events.info('topics-opened', { topics: image().topicCount, partitions: replicas.count })
    })
  } else startServices()
  member.start()
  // After a quorum recovery, every partition must resume before it serves requests.
  if (resumer.isBusy) await resumer.waitUntilResumed()
  lifecycle.phase = 'ready'
  const { leaderEpoch } = metadata
  events.info('broker-ready', { leaderEpoch, topics: image().topicCount, partitions: replicas.count })
  return {
    identity,
    lifecycle,
    clock,
    timers,
    space,
    commits,
    waiting,
    traffic,
    metadata,
    member,
    producerIds,
    replicas,
    startup,
    replication,
    maintenance,
    routes,
    topicCommands,
    producePath,
    fetchPath,
    keys,
    keyIndexBudget,
    idempotencyKeys,
    peerRequestHandler,
    budgets,
    repairs,
    scrubber,
    groups,
    deadLetterUsage,
    retries,
    queues,
    attempts,
    schedules,
    transactions,
    archives,
    backups,
    services,
    cleanStop,
    starts,
  }
}

function registerPeerMetrics(
  meter: Meter,
  peers: PeerDataTransport,
  reads: RemoteFetchManager,
  peerRequestHandler: PeerRequestHandler,
): void {
  meter.gauge('naru_place_asked', () => peers.pendingRequestCount)
  meter.gauge('naru_place_reads_served', () => peerRequestHandler.readCount)
  registerBudgetMetrics(meter, 'place-reads', reads.limitBytes, () => reads.usedBytes)
  registerBudgetMetrics(meter, 'place-appends', limits.PLACE_SERVED_BYTES_MAX, () => peerRequestHandler.usedBytes)
}

function registerBudgetMetrics(meter: Meter, pool: string, limitBytes: number, usedBytes: () => number): void {
  meter.gauge('naru_budget_used_bytes', usedBytes, { pool })
  meter.gauge('naru_budget_limit_bytes', () => limitBytes, { pool })
}
