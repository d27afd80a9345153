// Manages this broker's coordinators for one internal topic: one per partition that it leads, opened and closed as
// leadership changes. Names are mapped to partitions by hash. The topic is created on first use. Each kind of state
// machine has its own instance, with its own topic and `open` factory.

import type { InternalTopic } from '../cluster/index.ts'
import { slotOfKey } from '../record/index.ts'
import { type FollowedReplica, type Replica, TopicRoute, type TopicRoutes } from '../replicas/index.ts'
import type { CoordinatorRefusal, NotCoordinator } from './coordinator.ts'

/** The broker services that coordinators depend on. */
export interface CoordinatorsContext {
  readonly routes: TopicRoutes
  /** Creates the internal topic if it does not exist, and waits until it is open. */
  openInternal(topic: InternalTopic): Promise<InternalRoute>
  /** Whether this broker's metadata includes every change that was acknowledged before the call. */
  isUpToDate(): Promise<boolean>
}

export type InternalRoute = TopicRoute | { kind: 'closing' | 'no-space' | 'unknown-outcome' | 'loading' }

/** A coordinator, or a feature's wrapper around one, that exists while this broker leads its partition. */
export interface OnLedPartition {
  close(): Promise<void>
}

/**
 * A locally led partition and its coordinator. Each new leader epoch has a new replica object and a new coordinator.
 */
interface Led<C> {
  readonly replica: Replica
  readonly coordinator: C
}

/** The leader of one partition of the topic. `leader` is null if there is none. */
interface Lead {
  readonly leader: NotCoordinator['leader'] | 'here'
}

const HERE: Lead = { leader: 'here' }
const encoder = new TextEncoder()

export class Coordinators<C extends OnLedPartition> {
  readonly #context: CoordinatorsContext
  readonly #topic: InternalTopic
  /** Creates the coordinator when this broker becomes the leader of a partition. */
  readonly #open: (replica: Replica) => C
  /**
   * The coordinators by partition. After losing leadership, a coordinator returns `not-coordinator` until the next
   * metadata update removes it.
   */
  readonly #led = new Map<number, Led<C>>()
  /** Set while the topic is being created. */
  #making: Promise<CoordinatorRefusal | null> | null = null
  #hasStarted = false
  #isClosing = false

  constructor(context: CoordinatorsContext, topic: InternalTopic, open: (replica: Replica) => C) {
    this.#context = context
    this.#topic = topic
    this.#open = open
  }

  /**
   * Opens the coordinators of all partitions that this broker leads. They load in the background, and calls to them
   * wait.
   */
  start(): void {
    this.#hasStarted = true
    this.follow()
  }

  /** Opens and closes coordinators to match the metadata. Called when the topic or its leaders change. */
  follow(): void {
    if (!this.#hasStarted || this.#isClosing) return
    const found = this.#context.routes.routeOf(this.#topic)
    const route = found instanceof TopicRoute ? found : null
    for (const [partition, { replica, coordinator }] of this.#led) {
      if (route?.replica(partition) === replica) continue
      this.#led.delete(partition)
      void coordinator.close()
    }
    for (const replica of route?.replicas ?? []) {
      if (this.#led.has(replica.partition)) continue
      this.#led.set(replica.partition, { replica, coordinator: this.#open(replica) })
    }
  }

  /** The coordinators that are open on this broker. */
  *all(): Iterable<C> {
    for (const { coordinator } of this.#led.values()) yield coordinator
  }

  /** Yields this broker's in-sync follower replicas of the topic. */
  *followed(): Iterable<FollowedReplica> {
    const { routes } = this.#context
    const topic = routes.image.topicNamed(this.#topic)
    for (const { partition } of topic?.partitions ?? []) {
      const followed = routes.followed(topic!.id, partition)
      if (followed !== null) yield followed
    }
  }

  /**
   * Returns the local coordinator for a name, or an error. Returns null if the internal topic does not exist and
   * `createIfMissing` is false, in which case the name cannot exist.
   */
  async of(name: string, mayMake: boolean): Promise<C | CoordinatorRefusal | null> {
    if (this.#isClosing) return { kind: 'closing' }
    const coordinator = this.led(name)
    if (coordinator !== null) return coordinator
    if (!this.#isThere && !mayMake) {
      // Another broker may have just created the topic.
      if (!(await this.#context.isUpToDate())) return { kind: 'coordinator-loading' }
      if (!this.#isThere) return null
    }
    const refusal = await this.make()
    if (refusal !== null) return refusal
    return this.at(this.partitionOf(name) ?? 0)
  }

  /** Returns the local coordinator of a partition, or an error if it is remote or not ready. */
  async at(partition: number): Promise<C | CoordinatorRefusal> {
    if (this.#isClosing) return { kind: 'closing' }
    const coordinator = this.#ledAt(partition)
    if (coordinator !== null) return coordinator
    const { leader } = this.#leadOf(partition)
    if (leader !== 'here') return { kind: 'not-coordinator', leader }
    // The metadata names this broker as the leader, but the replica is still opening or becoming the leader.
    await this.#context.routes.opened
    this.follow()
    return this.#ledAt(partition) ?? { kind: 'coordinator-loading' }
  }

  /** Returns the coordinator for a name, or null if this broker does not lead its partition or has not opened it. */
  led(name: string): C | null {
    const partition = this.partitionOf(name)
    return partition === null ? null : this.#ledAt(partition)
  }

  #ledAt(partition: number): C | null {
    return this.#led.get(partition)?.coordinator ?? null
  }

  /** Returns the error for a name that has no local coordinator. */
  refusalOf(name: string): CoordinatorRefusal {
    return this.elsewhere(name) ?? { kind: 'coordinator-loading' }
  }

  /**
   * Returns the error that identifies the name's remote coordinator. Returns null if this broker is the coordinator or
   * the topic does not exist.
   */
  elsewhere(name: string): NotCoordinator | null {
    const partition = this.partitionOf(name)
    const { leader } = partition === null ? HERE : this.#leadOf(partition)
    return leader === 'here' ? null : { kind: 'not-coordinator', leader }
  }

  /**
   * Yields each partition of the topic, with its leader if that is another broker. Yields nothing if the topic does not
   * exist.
   */
  *partitions(): Iterable<{ readonly partition: number; readonly elsewhere: NotCoordinator | null }> {
    for (const { partition } of this.#context.routes.image.topicNamed(this.#topic)?.partitions ?? []) {
      const { leader } = this.#leadOf(partition)
      yield { partition, elsewhere: leader === 'here' ? null : { kind: 'not-coordinator', leader } }
    }
  }

  /** Returns the addresses of the other brokers that run coordinators, or an error if a partition has no leader. */
  others(): { readonly addresses: readonly string[] } | NotCoordinator {
    const addresses = new Set<string>()
    for (const { partition } of this.#context.routes.image.topicNamed(this.#topic)?.partitions ?? []) {
      const { leader } = this.#leadOf(partition)
      if (leader === null) return { kind: 'not-coordinator', leader }
      if (leader !== 'here') addresses.add(leader.address)
    }
    return { addresses: [...addresses] }
  }

  /** Creates the internal topic if it does not exist. Resolves to null on success. */
  async make(): Promise<CoordinatorRefusal | null> {
    if (this.#isClosing) return { kind: 'closing' }
    return this.#isThere && this.#making === null ? null : this.#make()
  }

  get #isThere(): boolean {
    return this.#context.routes.image.topicNamed(this.#topic) !== null
  }

  /** Builds the error that a coordinator returns after it has lost leadership. */
  notCoordinator(partition: number): NotCoordinator {
    const { leader } = this.#leadOf(partition)
    return { kind: 'not-coordinator', leader: leader === 'here' ? null : leader }
  }

  /** Resolves when every coordinator has closed. */
  async close(): Promise<void> {
    this.#isClosing = true
    await this.#making
    await Promise.all([...this.all()].map((coordinator) => coordinator.close()))
  }

  #leadOf(partition: number): Lead {
    const other = this.#context.routes.elsewhere([this.#topic], partition)
    if (other === null) return HERE
    return { leader: other.kind === 'not-leader' ? other.leader : null }
  }

  /** Returns the partition to which a name hashes, or null if the topic does not exist. */
  partitionOf(name: string): number | null {
    const topic = this.#context.routes.image.topicNamed(this.#topic)
    if (topic === null) return null
    const bytes = encoder.encode(name)
    return slotOfKey(bytes, 0, bytes.length) % topic.nextPartition
  }

  /** Requests topic creation from the controller. Concurrent calls share one request. */
  #make(): Promise<CoordinatorRefusal | null> {
    this.#making ??= this.#openMade().finally(() => {
      this.#making = null
    })
    return this.#making
  }

  async #openMade(): Promise<CoordinatorRefusal | null> {
    const route = await this.#context.openInternal(this.#topic)
    this.follow()
    if (route instanceof TopicRoute) return null
    if (route.kind !== 'loading') return { kind: route.kind }
    // Other brokers may lead all of the topic's partitions.
    return this.#context.routes.image.topicNamed(this.#topic) === null ? { kind: 'coordinator-loading' } : null
  }
}
