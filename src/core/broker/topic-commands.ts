// Changes to topics that are asked for at this broker. What this broker can refuse by itself (it stops, its disk is full, it has too many
// partitions) is refused before the controller hears of it. The rest is forwarded to the controller, which decides.

import type { InternalTopic, TopicCommand } from '../cluster/index.ts'
import type { ClusterMember, Metadata, MetadataReply } from '../control/index.ts'
import type { DiskSpace } from '../volume/index.ts'
import type { InternalRoute } from '../coordinator/index.ts'
import {
  type OpenPartitions,
  type PartitionQuota,
  type Replicas,
  TopicRoute,
  type TopicRoutes,
} from '../replicas/index.ts'
import type { PartitionsRefusal } from '../contracts/index.ts'

const NO_STORAGE = {
  kind: 'invalid-topic',
  errors: [
    {
      pointer: '/config/archive',
      code: 'bounds',
      message: 'requires archive storage. Start every broker with --archive.',
    },
  ],
} as const

interface TopicCommandsContext {
  /** Whether this broker has storage for an archive, as all of a cluster have or none. */
  readonly hasArchive: boolean
  /** False before the start has ended and from the beginning of the stop. */
  isReady(): boolean
  readonly space: Pick<DiskSpace, 'isLow'>
  readonly quota: PartitionQuota
  readonly metadata: Pick<Metadata, 'image' | 'followed'>
  readonly replicas: Pick<Replicas, 'count' | 'countOf'>
  readonly routes: TopicRoutes
  readonly forwarding: ClusterMember['forwarding']
}

export class TopicCommands {
  readonly #context: TopicCommandsContext
  readonly #open: OpenPartitions

  constructor(context: TopicCommandsContext) {
    this.#context = context
    const { metadata, replicas } = context
    this.#open = {
      get count() {
        return replicas.count
      },
      countOf(topic) {
        const image = metadata.image.topicNamed(topic)
        return image === null ? 0 : replicas.countOf(image.id)
      },
    }
  }

  /** The most partitions that may be open on this broker. */
  get partitionsMax(): number {
    return this.#context.quota.partitionsMax
  }

  /** Resolves once the command is decided and committed, and the replicas of this broker have followed. */
  async submit(command: TopicCommand): Promise<MetadataReply | PartitionsRefusal> {
    const { space, quota, metadata, forwarding } = this.#context
    if (!this.#context.isReady()) return { kind: 'closing' }
    if (!this.#context.hasArchive && isArchiving(command)) return NO_STORAGE
    if (space.isLow && this.#makesPartitions(command)) return { kind: 'no-space' }
    const forward = (): Promise<MetadataReply> => forwarding.submit(command)
    return quota.submit(command, metadata.image, this.#open, forward, () => metadata.followed)
  }

  /** The route of an internal topic, which is made at its first use. */
  async openInternal(name: InternalTopic): Promise<InternalRoute> {
    const reply = await this.submit({ kind: 'create-internal-topic', name })
    if (reply.kind === 'closing' || reply.kind === 'no-space' || reply.kind === 'unknown-outcome') return reply
    if (reply.kind === 'no-controller') return { kind: 'loading' }
    const route = this.#context.routes.routeOf(name)
    return route instanceof TopicRoute ? route : { kind: 'loading' }
  }

  #makesPartitions(command: TopicCommand): boolean {
    if (command.kind === 'create-topic' || command.kind === 'create-internal-topic')
      return this.#context.metadata.image.topicNamed(command.name) === null
    return command.kind === 'add-partitions'
  }
}

function isArchiving(command: TopicCommand): boolean {
  return (command.kind === 'create-topic' || command.kind === 'alter-topic') && command.config?.['archive'] === 'copy'
}
