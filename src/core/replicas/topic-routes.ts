// Where a topic is served, by its name or id: by replicas of this broker, by another broker, or nowhere. Both data paths, groups and the
// edge ask here, so that a topic has one meaning for all of them.

import { isName, type TopicId } from '../base/index.ts'
import { type ClusterImage, mayBeArchived, type TopicDefaults, type TopicImage } from '../cluster/index.ts'
import type { PlaceRefusal } from '../contracts/index.ts'
import type { FollowedReplica } from './followed-replica.ts'
import { elsewhere, ledElsewhere } from './leaders.ts'
import type { Replicas } from './replicas.ts'
import { TopicRoute } from './routing.ts'

export interface TopicRoutesContext {
  readonly nodeId: number
  /** The broker is the only one of its cluster. */
  readonly isAlone: boolean
  readonly topicDefaults: TopicDefaults
  readonly replicas: Replicas
  /** `followed` resolves once the replicas are as the image says. */
  readonly metadata: { readonly image: ClusterImage; readonly followed: Promise<unknown> }
}

/** The feature level from which brokers ask each other for single partitions. Below it they pass on whole requests. */
const PLACES_LEVEL = 2

export class TopicRoutes {
  readonly #context: TopicRoutesContext
  /** By the image of the topic: the route over all its partitions, and the local one that it was made with. */
  readonly #spanning = new WeakMap<TopicImage, { readonly local: TopicRoute | null; readonly route: TopicRoute }>()

  constructor(context: TopicRoutesContext) {
    this.#context = context
  }

  get image(): ClusterImage {
    return this.#context.metadata.image
  }

  /** Resolves once this broker holds and leads what the image says now. */
  get opened(): Promise<unknown> {
    return this.#context.metadata.followed
  }

  route(topicId: TopicId): TopicRoute | null {
    return this.#context.replicas.route(topicId)
  }

  /** This broker's replica of a partition that another one leads, for clients that read the nearest. Null: it has none that would do. */
  followed(topicId: TopicId, partition: number): FollowedReplica | null {
    const held = this.#context.replicas.heldOf(topicId, partition)
    const followed = held?.followed ?? null
    // Only leaders know what is archived, and so where a partition begins.
    if (held !== null && mayBeArchived(held.topic.config, this.pictureOf(held.topic).config)) return null
    return followed === null || followed.isCommitUnknown || followed.damage !== null ? null : followed
  }

  /** The replicas and configuration of a topic, or why there are none. */
  routeOf(topic: string): TopicRoute | PlaceRefusal {
    const { image } = this
    const found = image.topicNamed(topic)
    const route = found === null ? null : this.route(found.id)
    if (route !== null) return route
    if (found !== null) return ledElsewhere(image, this.#context.nodeId, found, null) ?? { kind: 'loading' }
    if (!isName(topic)) return { kind: 'invalid-name', topic }
    return { kind: 'unknown-topic', topic, recentlyDeleted: false }
  }

  /** Partitions that other brokers lead are used through these brokers. */
  get spans(): boolean {
    return !this.#context.isAlone && this.image.featureLevel >= PLACES_LEVEL
  }

  /** As `routeOf`, over all partitions of the topic, wherever they are led. */
  dataRouteOf(topic: string): TopicRoute | PlaceRefusal {
    const found = this.spans ? this.image.topicNamed(topic) : null
    return found === null ? this.routeOf(topic) : this.#spanningRoute(found)
  }

  /** As `route`, over all partitions of the topic. */
  dataRoute(topicId: TopicId): TopicRoute | null {
    const found = this.spans ? this.image.topicById(topicId) : null
    return found === null ? this.route(topicId) : this.#spanningRoute(found)
  }

  #spanningRoute(topic: TopicImage): TopicRoute {
    const local = this.route(topic.id)
    if (local !== null && local.replicas.length === topic.partitions.length) return local
    const known = this.#spanning.get(topic)
    if (known !== undefined && known.local === local) return known.route
    const route = new TopicRoute(topic, this.#context.topicDefaults.config, local?.replicas ?? [])
    this.#spanning.set(topic, { local, route })
    return route
  }

  /** As `dataRouteOf`, but a topic that has just been created is waited for until its partitions are open. */
  async openedRouteOf(topic: string): Promise<TopicRoute | PlaceRefusal> {
    const route = this.dataRouteOf(topic)
    if (route instanceof TopicRoute || route.kind !== 'loading') return route
    await this.#context.metadata.followed
    return this.dataRouteOf(topic)
  }

  /** For descriptions of a topic: it has the replicas that this broker leads, perhaps none. */
  pictureOf(topic: TopicImage): TopicRoute {
    return this.route(topic.id) ?? new TopicRoute(topic, this.#context.topicDefaults.config, [])
  }

  /** The name of a topic that another broker leads. */
  ledByOther(topicId: TopicId): string | null {
    const topic = this.image.topicById(topicId)
    const other = topic === null ? null : this.elsewhere([topic.name], null)
    return other?.kind === 'not-leader' && other.leader !== null ? other.topic : null
  }

  /** Null when everything that is asked for is led here. */
  elsewhere(topics: readonly string[], partition: number | null): PlaceRefusal | null {
    const { isAlone, nodeId } = this.#context
    return isAlone ? null : elsewhere(this.image, nodeId, topics, partition)
  }
}
