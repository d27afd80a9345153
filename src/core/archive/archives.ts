// `broker.archive`: old segments of the topics with `archive: copy`, in storage away from the data folder, and readable from there.
//
// What is archived is known to `__archive`, by partition: this broker coordinates some of them, and asks others for the partitions that it
// leads. Leaders upload and read; coordinators remove. A broker without storage leads and coordinates all the same: it deletes nothing that
// is not archived, and refuses reads that need the storage.

import { Budget, inSlices, isInternalName, type TopicId } from '../base/index.ts'
import { archivedKey, type ArchivedName } from './machine/names.ts'
import type { ArchivedLogCommand, ArchivedLogReply } from './machine/commands.ts'
import type { ArchivedTopics } from './machine/archive-machine.ts'
import {
  ARCHIVE_LEVEL,
  ARCHIVE_TOPIC,
  type ClusterImage,
  isArchived,
  mayBeArchived,
  type TopicCommand,
  type TopicReply,
} from '../cluster/index.ts'
import type { Timers } from '../timers/index.ts'
import type { Archive, Clock, Codec, Events, Meter, Random } from '../ports/index.ts'
import { Coordinators, type CoordinatorsContext, JournalPen } from '../coordinator/index.ts'
import type { CoordinatorRefusal, NotCoordinator, Turns } from '../contracts/index.ts'
import type { Groups } from '../groups/index.ts'
import { TopicRoute } from '../replicas/index.ts'
import { ArchiveCoordinator } from './archive-coordinator.ts'
import { type ArchiveProblem, ArchiveStore } from './archive-store.ts'
import { ArchivedLog, type ArchivedLogContext } from './archived-log.ts'
import { Backup } from './backup.ts'
import { BlockCache } from './block-cache.ts'
import { Ownership } from './ownership.ts'
import { PartReader } from './part-reader.ts'
import { Restore, type RestoreAsk, type RestoreProgress } from './restore.ts'
import { measureUnarchived, type Unarchived } from './unarchived.ts'
import { type PendingUploads, Uploads } from './uploads.ts'
import { type ArchivedReplica, Upkeep } from './upkeep.ts'
import { type VerifiedObjects, verifyObjects } from './verify.ts'
import type { ArchiveCommandSender } from './peer-commands.ts'

/** The storage of this broker, and how much of it is kept in memory. */
export interface ArchiveOptions {
  readonly archive: Archive
  readonly cacheBytes: number
}

/** `refused`, `unavailable`: what the storage said last. `foreign`, `emptied`: it answers, and is not what this cluster has written to. */
const ARCHIVE_STATES = ['ok', 'refused', 'unavailable', 'foreign', 'emptied'] as const
export type ArchiveState = (typeof ARCHIVE_STATES)[number]

/** How the storage of a broker is. */
export interface ArchiveStatus {
  readonly address: string
  readonly state: ArchiveState
  readonly problem: ArchiveProblem | null
  readonly ownership: Ownership['fault']
  readonly pending: PendingUploads
}

export interface ArchivesOptions extends CoordinatorsContext {
  /** Null: there is none. */
  readonly storage: ArchiveOptions | null
  readonly clusterId: string
  readonly clock: Clock
  readonly codec: Codec
  readonly random: Random
  readonly events: Events
  readonly meter: Meter
  readonly timers: Timers
  /** Of readers of what is archived. */
  readonly turns: Turns
  readonly topics: ArchivedTopics
  readonly askOther: ArchiveCommandSender
  readonly hasLease: () => boolean
  readonly groups: Groups
  readonly isController: () => boolean
  /** Appended here as leader since the start. */
  readonly producedBytes: () => number
  readonly submit: (command: TopicCommand) => Promise<TopicReply | { readonly kind: string }>
}

/** Logs whose archive is read from coordinators at once: what they answer travels together. */
const LOADS_AT_ONCE = 8
/** A restore goes on after this time, and who asked for it is told how far it is. */
const RESTORE_MS = 5_000
/** A broker that stops waits so long for what it has asked of the storage. */
const CLOSE_MS = 2_000
const NOTHING: ArchivedLogReply = { kind: 'archive-read', startOffset: 0, parts: [], isMore: false }

export class Archives {
  /** Null: this broker has no storage. */
  readonly store: ArchiveStore | null
  readonly #options: ArchivesOptions
  readonly #coordinators: Coordinators<ArchiveCoordinator>
  readonly #logs: ArchivedLogContext
  readonly #loads = new Budget('loads of what is archived', LOADS_AT_ONCE)
  readonly #uploads: Uploads | null
  readonly #upkeep: Upkeep
  readonly #ownership: Ownership | null
  readonly #backup: Backup | null
  #restore: Restore | null = null
  /** A topic that this broker leads was to be archived since its start. */
  #hasArchived = false

  constructor(options: ArchivesOptions) {
    const { storage, clock, codec, timers, events, meter, random } = options
    this.#options = options
    const nowMs = (): number => clock.now()
    this.store = storage && new ArchiveStore({ archive: storage.archive, timers, events, meter, nowMs })
    const cache = this.store && new BlockCache(this.store, options.turns, timers, storage!.cacheBytes, meter)
    if (cache !== null) {
      meter.gauge('naru_budget_used_bytes', () => cache.usedBytes, { pool: 'archive' })
      meter.gauge('naru_budget_limit_bytes', () => cache.limitBytes, { pool: 'archive' })
    }
    const ask = (command: ArchivedLogCommand): ReturnType<ArchivedLogContext['ask']> => this.#ask(command)
    const isStillOurs = (): Promise<boolean> => this.#ownership!.isStillOurs()
    const parts = cache && new PartReader(cache, codec, events, isStillOurs)
    this.#logs = { timers, ask, parts, turn: () => this.#turn() }
    const image = (): ClusterImage => options.routes.image
    const { store } = this
    const { clusterId, groups, isController } = options
    this.#ownership = store && new Ownership({ store, clusterId, timers, events, image })
    const isOurs = (): Promise<boolean> => this.#ownership!.isOurs()
    this.#backup =
      store &&
      new Backup({
        store,
        clock,
        codec,
        timers,
        groups,
        image,
        isController,
        isStillOurs,
        archived: () => this.#coordinators.all(),
        leadsArchivedPartition: () => this.#leadsArchivedPartition(),
        createArchiveTopic: () => this.#coordinators.make(),
      })
    const context = {
      ...options,
      store: this.store,
      isOurs,
      isStillOurs,
      pen: new JournalPen(codec, clock),
      notCoordinator: (partition: number): NotCoordinator => this.#coordinators.notCoordinator(partition),
    }
    this.#coordinators = new Coordinators(options, ARCHIVE_TOPIC, (replica) => new ArchiveCoordinator(replica, context))
    this.#uploads =
      this.store &&
      new Uploads({
        store: this.store,
        clock,
        codec,
        random,
        timers,
        ask,
        isOurs,
        isStillOurs,
        archived: () => this.#archived(),
        producedBytes: options.producedBytes,
      })
    const uploads = this.#uploads
    if (uploads !== null) {
      meter.gauge('naru_archive_pending_bytes', () => uploads.pending.bytes)
      meter.gauge('naru_archive_oldest_pending_seconds', () => uploads.pending.oldestMs / 1_000)
      for (const state of ARCHIVE_STATES) {
        meter.gauge('naru_archive_state', () => (this.#state === state ? 1 : 0), { state })
      }
    }
    const wasOurs = (): boolean => this.#ownership!.fault === null
    this.#upkeep = new Upkeep({ clock, timers, isOurs, wasOurs, archived: () => this.#archived() })
  }

  start(): void {
    this.#coordinators.start()
    this.#uploads?.start()
    if (this.store !== null) this.#upkeep.start()
    this.#backup?.start()
  }

  /** What is wrong with the storage, and what waits for it. Null: this broker has none. */
  get status(): ArchiveStatus | null {
    if (this.store === null) return null
    const { address, problem } = this.store
    return { address, state: this.#state, problem, ownership: this.#ownership!.fault, pending: this.#uploads!.pending }
  }

  /** Measures the unarchived records of the partitions that this broker leads. */
  unarchived(): Promise<Unarchived> {
    return measureUnarchived(this.#archived(), this.#options.clock)
  }

  #leadsArchivedPartition(): boolean {
    if (!this.#hasArchived || this.#restore?.progress.state === 'running') return false
    for (const { config } of this.#archived()) if (isArchived(config)) return true
    return false
  }

  /** Of a broker with storage. */
  get #state(): ArchiveState {
    const problem = this.store!.problem?.code ?? null
    if (problem === null) return this.#ownership!.fault ?? 'ok'
    return problem === 'refused' ? 'refused' : 'unavailable'
  }

  /** Whether this broker leads topics that are to be archived, and has no storage: then nothing of them is deleted here. */
  async lacksStorage(): Promise<boolean> {
    let isLacking = false
    if (this.store !== null || !this.#hasArchived) return isLacking
    const { clock, routes } = this.#options
    await inSlices(clock, routes.image.topics(), ({ id }) => {
      for (const { config } of this.#archivedOf(id)) isLacking ||= isArchived(config)
    })
    return isLacking
  }

  /** Reads back the archived objects of a partition, some at a time. Rejects with `ArchiveError`. */
  async verify(name: ArchivedName, from: number): Promise<VerifiedObjects | 'no-storage' | 'loading'> {
    const { clock, codec, timers } = this.#options
    if (this.store === null) return 'no-storage'
    const context = { store: this.store, clock, codec, timers, ask: this.#logs.ask }
    return (await verifyObjects(context, name, from)) ?? 'loading'
  }

  /** Begins to take over the archive of a cluster that was lost, or tells how far that is. Null: this broker has no storage. */
  async restore(ask: RestoreAsk): Promise<Readonly<RestoreProgress> | null> {
    const { clock, codec, timers, clusterId, groups, routes, submit } = this.#options
    if (this.store === null) return null
    if (this.#restore === null || this.#restore.progress.state === 'refused') {
      this.#restore = new Restore(
        {
          store: this.store,
          clock,
          codec,
          timers,
          clusterId,
          groups,
          submit,
          ownership: this.#ownership!,
          image: () => routes.image,
          ask: (command) => this.#ask(command),
        },
        ask,
      )
    }
    const pause = new Promise<void>((resolve) => timers.at(timers.nowMs() + RESTORE_MS, { expire: resolve }))
    await Promise.race([this.#restore.ended, pause])
    return this.#restore.progress
  }

  /** Called when a topic was made, has other settings, or has another leader. */
  topicChanged(name: string): void {
    if (name === ARCHIVE_TOPIC) this.#coordinators.follow()
    if (isInternalName(name)) return
    const route = this.#options.routes.routeOf(name)
    if (!(route instanceof TopicRoute) || !mayBeArchived(route.topic.config, route.config)) return
    for (const replica of route.replicas) {
      this.#hasArchived = true
      replica.archive ??= new ArchivedLog(
        { topicId: route.topic.id, partition: replica.partition },
        replica,
        this.#logs,
      )
    }
  }

  /** Resolves when no upload goes on, and nobody waits for the storage. Called while timers still run: what it waits for needs them. */
  async leaveStorage(): Promise<void> {
    const { store } = this
    if (store === null) return
    const { timers } = this.#options
    const timer = timers.at(timers.nowMs() + CLOSE_MS, { expire: () => store.close() })
    await Promise.all([this.#uploads?.close(), this.#upkeep.close(), this.#backup?.close()])
    timers.cancel(timer)
    store.close()
  }

  /** Takes no more work. Resolves when everything that was appended is committed or lost. */
  close(): Promise<void> {
    return this.#coordinators.close()
  }

  /** What other brokers ask too: a coordinator of this one, and no other. */
  async askHere(command: ArchivedLogCommand): Promise<ArchivedLogReply | CoordinatorRefusal> {
    const mayMake = command.kind === 'begin-upload' || command.kind === 'adopt-parts'
    const found = await this.#coordinators.of(archivedKey(command), mayMake)
    if (found === null) return NOTHING
    return found instanceof ArchiveCoordinator ? ((await found.submit(command)) as ArchivedLogReply) : found
  }

  async #ask(command: ArchivedLogCommand): Promise<ArchivedLogReply | CoordinatorRefusal> {
    if (this.#options.routes.image.featureLevel < ARCHIVE_LEVEL) return NOTHING
    const here = await this.askHere(command)
    return here.kind === 'not-coordinator' ? this.#options.askOther(here, command) : here
  }

  async #turn(): Promise<() => void> {
    if (!this.#loads.tryTake(1)) await this.#loads.wait(1).taken
    return () => this.#loads.release(1)
  }

  *#archived(): Iterable<ArchivedReplica> {
    const { image } = this.#options.routes
    if (image.featureLevel < ARCHIVE_LEVEL) return
    for (const { id } of image.topics()) yield* this.#archivedOf(id)
  }

  *#archivedOf(topicId: TopicId): Iterable<ArchivedReplica> {
    const route = this.#options.routes.route(topicId)
    if (route === null) return
    const { config } = route
    for (const replica of route.replicas) if (replica.archive !== null) yield { replica, config }
  }
}
