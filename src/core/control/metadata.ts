// The metadata of the cluster on this broker: the cluster machine on its runtime, over a raft journal. The broker that leads
// that decides (the controller); on every broker there is the image of what is committed. The replicas follow the latest image, one change
// at a time: whoever waits for `followed` finds them in line with the image that answered it, or with a later one.

import { topicIdOf } from '../base/index.ts'
import {
  type ClusterCommand,
  type ClusterDelta,
  type ClusterImage,
  ClusterMachine,
  type ClusterRecord,
  clusterRecords,
  type ClusterReply,
  EMPTY_CLUSTER,
  ProducerIdPrefix,
  RECOVERY_LEVEL,
  type TopicDefaults,
  type TopicReply,
} from '../cluster/index.ts'
import type { LogContext } from '../log/index.ts'
import { Runtime, StoredRecordFault, type Submitted, unkeyed } from '../machine/index.ts'
import type { Clock, Peers, Random } from '../ports/index.ts'
import { RaftJournal, StartRefused } from '../quorum/index.ts'
import { nodeIdOf, type RaftDriver, type RaftOptions, type ReplicaId } from '../raft/index.ts'
import { UNUSABLE_FOLDER_ADVICE } from '../volume/index.ts'

export const METADATA_FOLDER = 'metadata'

export type MetadataReply = TopicReply | MetadataRefusal

export type MetadataRefusal =
  | { kind: 'closing' }
  | { kind: 'no-space' }
  /** It may or may not come to be. */
  | { kind: 'unknown-outcome' }
  /** Nobody decides at present. */
  | { kind: 'no-controller' }

export interface MetadataSetup {
  readonly world: LogContext
  readonly random: Random
  readonly nodeId: number
  /** This broker and its data folder. */
  readonly replica: ReplicaId
  /** A fresh folder waits to be taken in by others; else it forms a cluster of its own. */
  readonly joins: boolean
  /** This data folder has taken part before: metadata that is absent has been lost. */
  readonly isUsed: boolean
  readonly peers: Peers
  readonly defaults: TopicDefaults
  readonly snapshotBytes: number
  readonly halt: (why: string, error: unknown) => void
  /** Tests have their own. */
  readonly options?: RaftOptions
}

type Undecided = 'not-controller' | 'closing' | 'no-space' | 'busy'

export type Decided =
  /** Committed; all of it lies below `end` of the metadata log. */
  | { kind: 'decided'; reply: ClusterReply; end: number }
  /** Nothing was done. */
  | { kind: 'refused'; why: Undecided }
  | { kind: 'unknown-outcome' }

/** At the end, a quorum that does not answer is not waited for longer than this. */
const CLOSE_MS = 2_000

export class Metadata {
  readonly #journal: RaftJournal
  #runtime!: Runtime<ClusterCommand, ClusterRecord, ClusterReply, ClusterImage>
  #image: ClusterImage = EMPTY_CLUSTER
  #follow: ((delta: ClusterDelta) => Promise<void>) | null = null
  #followed: Promise<void> = Promise.resolve()
  /** The image that was followed last. */
  #followedImage: ClusterImage = EMPTY_CLUSTER
  /** The latest image will be followed once the change before it has been. */
  #isFollowDue = false
  /** The image holds all below this of the metadata log. */
  #end = 0
  #waiting: { readonly end: number; readonly resolve: () => void }[] = []
  readonly #clock: Clock
  readonly #halt: (why: string, error: unknown) => void
  #unreadable: StartRefused | null = null
  #decides = false
  /** Told with each change of who may do what. */
  onAccess: (() => void) | null = null
  /** Told when brokers have come, gone, been fenced or come back. */
  onBrokers: (() => void) | null = null
  /** Told each time this broker comes to decide, with all that was committed before. */
  onDeciding: (() => void) | null = null

  private constructor(journal: RaftJournal, clock: Clock, halt: (why: string, error: unknown) => void) {
    this.#journal = journal
    this.#clock = clock
    this.#halt = halt
  }

  /**
   * Resolves when the image is loaded: of a lone broker all that was ever committed, of others what is known so far. Rejects with
   * `StartRefused` where a stored record cannot be applied.
   */
  static async open(setup: MetadataSetup): Promise<Metadata> {
    const { world, random, nodeId, defaults, snapshotBytes, halt, ...quorum } = setup
    const journal = await RaftJournal.open({ folder: METADATA_FOLDER, context: world, random, halt, ...quorum })
    const metadata = new Metadata(journal, world.clock, halt)
    const idBytes = new Uint8Array(20)
    const producerIdPrefix = new ProducerIdPrefix(() => random.u32())
    const opening = Runtime.open<ClusterCommand, ClusterRecord, ClusterReply, ClusterImage>({
      create: () =>
        new ClusterMachine({
          nodeId,
          defaults,
          producerIdPrefix,
          newTopicId: () => {
            random.fill(idBytes)
            return topicIdOf(idBytes)
          },
        }),
      records: unkeyed(clusterRecords),
      journal,
      clock: world.clock,
      snapshotBytes,
      onCommitted: (image, end) => metadata.#onCommitted(image, end),
      onFailed: (error) => metadata.#onFailed(error),
      onUndecided: (error) =>
        world.events.error('command-failed', { topic: METADATA_FOLDER, partition: 0, why: String(error) }),
    })
    metadata.#runtime = await opening.catch((error: unknown) => {
      throw refusalOf(error) ?? error
    })
    metadata.#image = metadata.#runtime.committedView
    return metadata
  }

  /**
   * Why this broker cannot go on with the metadata that the cluster has committed. Until it is ready that refuses its start, where the
   * operator reads it; later it ends the process, since a broker with metadata from before that record would go on to lead by it.
   */
  get unreadable(): StartRefused | null {
    return this.#unreadable
  }

  #onFailed(error: unknown): void {
    this.#unreadable = refusalOf(error)
    if (this.#unreadable === null) this.#halt('failed to reload the metadata', error)
    else if (this.#follow !== null) this.#halt('failed to apply the metadata log', this.#unreadable.message)
  }

  /** The term of the quorum: of a lone broker, above every epoch of its earlier starts. */
  get leaderEpoch(): number {
    return this.#journal.leaderEpoch
  }

  /** True if this process found evidence that its data folder was copied or rolled back, even if it has caught up since. */
  get wasRestored(): boolean {
    return this.quorum.wasRolledBack
  }

  /** The latest committed image. */
  get image(): ClusterImage {
    return this.#image
  }

  /** Resolves when the latest image has been followed. */
  get followed(): Promise<void> {
    return this.#followed
  }

  /** From now on every change of the image is followed. Those that come while one is followed are followed together. */
  startFollowing(follow: (delta: ClusterDelta) => Promise<void>): void {
    this.#follow = follow
    this.#followedImage = this.#image
  }

  /** Told each time another broker comes to decide. */
  onController(told: (nodeId: number) => void): void {
    this.#journal.onLeader = (leader) => told(nodeIdOf(leader))
  }

  /** The broker that decides, as far as this one knows. */
  get controller(): number | null {
    const leader = this.quorum.raft?.leader ?? null
    return leader === null ? null : nodeIdOf(leader)
  }

  /** Whether this broker decides, and has loaded what it needs for that. */
  get isController(): boolean {
    return this.#runtime.phase === 'active'
  }

  /** The process that decided has ended: another is elected without waiting for its silence. */
  controllerGone(nodeId: number): void {
    this.quorum.gone(nodeId)
  }

  /** Lets another broker decide, where this one does and there is one to. Before a stop. */
  handOver(): Promise<void> {
    return this.#journal.handOver()
  }

  /** Who votes, and how far everybody is. */
  get quorum(): RaftDriver {
    return this.#journal.driver
  }

  /** Decides here, if this broker is the controller. */
  async decide(command: ClusterCommand): Promise<Decided> {
    const deciding = this.#runtime.submit(command)
    const end = this.#journal.endOffset
    const submitted = await deciding
    switch (submitted.kind) {
      case 'committed':
        return { kind: 'decided', reply: submitted.reply, end }
      case 'refused':
        return { kind: 'refused', why: this.#whyRefused(submitted.reason) }
      case 'lost':
        if (submitted.outcome === 'unknown') return { kind: 'unknown-outcome' }
        return { kind: 'refused', why: this.#journal.isDiskFull ? 'no-space' : 'not-controller' }
    }
  }

  #whyRefused(reason: Extract<Submitted<never>, { kind: 'refused' }>['reason']): Undecided {
    switch (reason) {
      case 'closed':
        return 'closing'
      case 'disk-full':
        return 'no-space'
      case 'overloaded':
        return 'busy'
      case 'loading':
      case 'following':
      case 'not-leading':
      case 'failed':
      case 'undecided':
        return this.#journal.isDiskFull ? 'no-space' : 'not-controller'
    }
  }

  /** Whether this broker's image holds all below `end` of the metadata log, followed or not. */
  holds(end: number): boolean {
    return this.#end >= end
  }

  /** Resolves when this broker's image holds all below `end` of the metadata log, and has been followed. */
  async reached(end: number): Promise<void> {
    if (this.#end < end) await new Promise<void>((resolve) => this.#waiting.push({ end, resolve }))
    await this.#followed
  }

  /** What is under way has its answer, unless there is no quorum to give it; then another controls. */
  async close(): Promise<void> {
    const closed = this.#runtime.close()
    const cancel = this.#clock.wakeAt(this.#clock.monotonic() + CLOSE_MS, () => this.#journal.giveUp())
    await closed
    cancel()
    await this.#followed
    await this.#journal.handOver()
    await this.#journal.close()
    for (const { resolve } of this.#waiting.splice(0)) resolve()
  }

  #onCommitted(image: ClusterImage, end: number): void {
    this.#end = end
    if (image !== this.#image) this.#followImage(image)
    this.#noteDeciding()
    if (this.#waiting.length === 0) return
    const waiting = this.#waiting
    this.#waiting = waiting.filter((waiter) => waiter.end > end)
    for (const waiter of waiting) if (waiter.end <= end) waiter.resolve()
  }

  /** While the runtime opens nobody can ask this broker yet; the first change after that, its own registration, counts. */
  #noteDeciding(): void {
    const { onDeciding } = this
    if (onDeciding === null || this.isController === this.#decides) return
    this.#decides = !this.#decides
    if (this.#decides) onDeciding()
  }

  #followImage(image: ClusterImage): void {
    const before = this.#image
    this.#image = image
    if (image.featureLevel >= RECOVERY_LEVEL) this.quorum.reportToWitnesses()
    if (image.access !== before.access) this.onAccess?.()
    if (image.hasOtherBrokersThan(before)) this.onBrokers?.()
    if (this.#follow === null || this.#isFollowDue) return
    this.#isFollowDue = true
    this.#followed = this.#followed
      .then(() => this.#followLatest())
      .catch((error: unknown) => this.#halt('failed to apply a metadata change to the local replicas', error))
  }

  async #followLatest(): Promise<void> {
    this.#isFollowDue = false
    const delta = this.#image.deltaSince(this.#followedImage)
    this.#followedImage = this.#image
    if (delta.changed.length > 0 || delta.removed.length > 0) await this.#follow?.(delta)
  }
}

/** What an operator can do about a stored record that this version cannot apply. Null: the error is another one. */
function refusalOf(error: unknown): StartRefused | null {
  if (!(error instanceof StoredRecordFault)) return null
  return new StartRefused(
    `cannot load the metadata in this data directory: ${error.message}. Start the broker with the newest ` +
      `version of Naru that has opened this directory or, ${UNUSABLE_FOLDER_ADVICE}`,
  )
}
