// The coordinators of one internal topic on this broker: one for each partition that it leads, opened and closed as leads come
// and go. A name finds its partition by hashing. The topic is made when the first name asks for it. Each kind of machine has one
// of these, which differ in the topic and in what `open` makes.

import type { InternalTopic } from '../cluster/index.ts'
import { slotOfKey } from '../record/index.ts'
import { type FollowedReplica, type Replica, TopicRoute, type TopicRoutes } from '../replicas/index.ts'
import type { CoordinatorRefusal, NotCoordinator } from './coordinator.ts'

/** What coordinators need of the broker around them. */
export interface CoordinatorsContext {
  readonly routes: TopicRoutes
  /** Makes the topic where it is not there, and waits until it is open. */
  openInternal(topic: InternalTopic): Promise<InternalRoute>
  /** Whether the metadata of this broker has every change that was acknowledged before the question. */
  isUpToDate(): Promise<boolean>
}

export type InternalRoute = TopicRoute | { kind: 'closing' | 'no-space' | 'unknown-outcome' | 'loading' }

/** What stands on a led partition: a coordinator, or what a room has made around one. */
export interface OnLedPartition {
  close(): Promise<void>
}

/** A partition that this broker leads, with its coordinator. A later lead is another replica, and gets another coordinator. */
interface Led<C> {
  readonly replica: Replica
  readonly coordinator: C
}

/** Who leads a partition of the topic; null while nobody does. */
interface Lead {
  readonly leader: NotCoordinator['leader'] | 'here'
}

const HERE: Lead = { leader: 'here' }
const encoder = new TextEncoder()

export class Coordinators<C extends OnLedPartition> {
  readonly #context: CoordinatorsContext
  readonly #topic: InternalTopic
  /** Makes what stands on a partition when this broker begins to lead it. */
  readonly #open: (replica: Replica) => C
  /** By partition. One whose lead has ended stays until the metadata says what follows it, and answers `not-coordinator`. */
  readonly #led = new Map<number, Led<C>>()
  /** Set while the topic is being made. */
  #making: Promise<CoordinatorRefusal | null> | null = null
  #hasStarted = false
  #isClosing = false

  constructor(context: CoordinatorsContext, topic: InternalTopic, open: (replica: Replica) => C) {
    this.#context = context
    this.#topic = topic
    this.#open = open
  }

  /** Opens the coordinators of all partitions that this broker leads. They load beside everything else, and calls for them wait. */
  start(): void {
    this.#hasStarted = true
    this.follow()
  }

  /** Called when the topic or its leaders have changed: opens and closes coordinators accordingly. */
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

  /** Replicas of partitions that other brokers lead, as far as they are in sync. */
  *followed(): Iterable<FollowedReplica> {
    const { routes } = this.#context
    const topic = routes.image.topicNamed(this.#topic)
    for (const { partition } of topic?.partitions ?? []) {
      const followed = routes.followed(topic!.id, partition)
      if (followed !== null) yield followed
    }
  }

  /** The coordinator of a name, or why it is not here. Null: the topic is not there and is not to be made, so nothing has that name. */
  async of(name: string, mayMake: boolean): Promise<C | CoordinatorRefusal | null> {
    if (this.#isClosing) return { kind: 'closing' }
    const coordinator = this.led(name)
    if (coordinator !== null) return coordinator
    if (!this.#isThere && !mayMake) {
      // Another broker may have made the topic a moment ago.
      if (!(await this.#context.isUpToDate())) return { kind: 'coordinator-loading' }
      if (!this.#isThere) return null
    }
    const refusal = await this.make()
    if (refusal !== null) return refusal
    return this.at(this.partitionOf(name) ?? 0)
  }

  /** The coordinator of a partition of the topic, or why it is not here. */
  async at(partition: number): Promise<C | CoordinatorRefusal> {
    if (this.#isClosing) return { kind: 'closing' }
    const coordinator = this.#ledAt(partition)
    if (coordinator !== null) return coordinator
    const { leader } = this.#leadOf(partition)
    if (leader !== 'here') return { kind: 'not-coordinator', leader }
    // The metadata gives the partition to this broker, which is opening it or taking the lead.
    await this.#context.routes.opened
    this.follow()
    return this.#ledAt(partition) ?? { kind: 'coordinator-loading' }
  }

  /** The coordinator of a name; null where this broker does not lead its partition, or has not opened it. */
  led(name: string): C | null {
    const partition = this.partitionOf(name)
    return partition === null ? null : this.#ledAt(partition)
  }

  #ledAt(partition: number): C | null {
    return this.#led.get(partition)?.coordinator ?? null
  }

  /** Why there is no coordinator of this name here. */
  refusalOf(name: string): CoordinatorRefusal {
    return this.elsewhere(name) ?? { kind: 'coordinator-loading' }
  }

  /** Null: this broker is to coordinate what has that name, or the topic is not there. */
  elsewhere(name: string): NotCoordinator | null {
    const partition = this.partitionOf(name)
    const { leader } = partition === null ? HERE : this.#leadOf(partition)
    return leader === 'here' ? null : { kind: 'not-coordinator', leader }
  }

  /** The partitions that there are, each with the broker that leads it if it is another one; none before the topic is made. */
  *partitions(): Iterable<{ readonly partition: number; readonly elsewhere: NotCoordinator | null }> {
    for (const { partition } of this.#context.routes.image.topicNamed(this.#topic)?.partitions ?? []) {
      const { leader } = this.#leadOf(partition)
      yield { partition, elsewhere: leader === 'here' ? null : { kind: 'not-coordinator', leader } }
    }
  }

  /** The other brokers that coordinate something at present; refused while a partition of the topic has no leader. */
  others(): { readonly addresses: readonly string[] } | NotCoordinator {
    const addresses = new Set<string>()
    for (const { partition } of this.#context.routes.image.topicNamed(this.#topic)?.partitions ?? []) {
      const { leader } = this.#leadOf(partition)
      if (leader === null) return { kind: 'not-coordinator', leader }
      if (leader !== 'here') addresses.add(leader.address)
    }
    return { addresses: [...addresses] }
  }

  /** Makes the topic where it is not there. Null: it is there now, on this broker or others. */
  async make(): Promise<CoordinatorRefusal | null> {
    if (this.#isClosing) return { kind: 'closing' }
    return this.#isThere && this.#making === null ? null : this.#make()
  }

  get #isThere(): boolean {
    return this.#context.routes.image.topicNamed(this.#topic) !== null
  }

  /** For a coordinator whose lead has ended. */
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

  /** The partition that a name hashes to; null while there is no topic. */
  partitionOf(name: string): number | null {
    const topic = this.#context.routes.image.topicNamed(this.#topic)
    if (topic === null) return null
    const bytes = encoder.encode(name)
    return slotOfKey(bytes, 0, bytes.length) % topic.nextPartition
  }

  /** The first call has the controller make the topic; calls that come meanwhile wait for the same result. */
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
    // Other brokers may lead all of it.
    return this.#context.routes.image.topicNamed(this.#topic) === null ? { kind: 'coordinator-loading' } : null
  }
}
