// Gives the topics and queues from before the feature `keeping` their new defaults, once the cluster has that feature.
// Each topic changes in one metadata record. Until then, its replicas delete nothing (see data/replicas/maintenance.ts).

import {
  adoptDefaults,
  type ClusterImage,
  hasFeature,
  lacksDefaults,
  resolveTopicConfig,
  type RetentionUses,
  type TopicCommand,
  type TopicConfig,
  type TopicConfigPatch,
  type TopicImage,
} from '../../cluster/metadata/index.ts'
import type { TopicId } from '../../foundation/base/index.ts'
import type { EventLogger } from '../../foundation/ports/index.ts'
import { PeriodicTask, type Timers } from '../../foundation/timers/index.ts'
import type { CoordinatorServiceLifecycle } from '../coordinator/index.ts'
import type { Use } from './effect.ts'
import { type DefaultChange, describeLossyQueue, listDefaultChanges } from './upgrade-effects.ts'
import type { UseSurvey } from './use-survey.ts'

export interface AdoptionPreview {
  readonly changes: DefaultChange[]
  /** The queues that have lost jobs, so that their topics do not get `keep=queues`. */
  readonly lossy: { readonly topic: string; readonly warning: string }[]
}

interface DefaultsAdopterContext {
  readonly timers: Timers
  readonly events: EventLogger
  readonly survey: UseSurvey
  readonly topicDefaults: TopicConfigPatch
  readonly image: () => ClusterImage
  readonly isController: () => boolean
  readonly submit: (command: TopicCommand) => Promise<{ readonly kind: string }>
}

const CHECK_INTERVAL_MS = 1_000
const CONCURRENT_TOPICS_MAX = 16

export class DefaultsAdopter implements CoordinatorServiceLifecycle {
  readonly #context: DefaultsAdopterContext
  readonly #task: PeriodicTask

  constructor(context: DefaultsAdopterContext) {
    this.#context = context
    this.#task = new PeriodicTask(context.timers, CHECK_INTERVAL_MS, async () => {
      if (context.isController()) await this.adopt()
    })
  }

  start(): void {
    this.#task.start()
  }

  topicChanged(): void {}

  close(): Promise<void> {
    void this.#task.close()
    return Promise.resolve()
  }

  /** Lists the changes of behaviour that `adopt` would make. Resolves to null if a coordinator has not answered. */
  async preview(): Promise<AdoptionPreview | null> {
    const { changes, lossy }: AdoptionPreview = { changes: [], lossy: [] }
    let isComplete = true
    await this.#forEachOlderTopic(async (topic) => {
      const usage = await this.#context.survey.collectForUpgrade(topic.name, false)
      isComplete &&= usage.isComplete
      const before = resolveTopicConfig(topic.config, this.#context.topicDefaults).config
      changes.push(...listDefaultChanges(topic.name, before, this.#configAfter(topic, usage.uses), usage.uses))
      const queue = this.#findLossyQueue(topic, usage.uses)
      if (queue !== undefined)
        lossy.push({ topic: topic.name, warning: `Queue ${describeLossyQueue(topic.name, queue, 'upgrade')}` })
    })
    for (const list of [changes, lossy]) list.sort((a, b) => Number(a.topic > b.topic) - Number(a.topic < b.topic))
    return isComplete ? { changes, lossy } : null
  }

  /** A topic whose coordinators do not all answer waits for the next call. */
  async adopt(): Promise<void> {
    const { image, survey, submit, events } = this.#context
    if (!hasFeature(image(), 'keeping')) return
    await this.#forEachOlderTopic(async ({ id, name }) => {
      const { uses, isComplete } = await survey.collectForUpgrade(name, true)
      const topic = image().topicById(id)
      if (!isComplete || this.#task.isClosed || topic === null || !lacksDefaults(topic)) return
      const { kind } = await submit({
        kind: 'alter-topic',
        name,
        config: {},
        adopts: { id, ...this.#retentionUsesOf(id, uses) },
      })
      const queue = this.#findLossyQueue(topic, uses)
      if (kind === 'altered' && queue !== undefined) events.warn('jobs-not-kept', { topic: name, queue })
    })
  }

  #configAfter({ id, config, sqs }: TopicImage, uses: readonly Use[]): TopicConfig {
    const { topicDefaults } = this.#context
    const adopted = adoptDefaults(config, topicDefaults, {
      ...this.#retentionUsesOf(id, uses),
      isSqs: sqs !== undefined,
    })
    return resolveTopicConfig(adopted, topicDefaults).config
  }

  /** Names a queue whose lost jobs are the reason why the topic does not get `keep=queues`. */
  #findLossyQueue(topic: TopicImage, uses: readonly Use[]): string | undefined {
    const others = uses.filter(({ hasLostJobs }) => !hasLostJobs)
    if (this.#configAfter(topic, others).keep === this.#configAfter(topic, uses).keep) return undefined
    return uses.find(({ hasLostJobs }) => hasLostJobs)?.name
  }

  async #forEachOlderTopic(visit: (topic: TopicImage) => Promise<void>): Promise<void> {
    const topics = [...this.#context.image().topics()].filter(
      (one) => lacksDefaults(one) && one.restoreId === undefined,
    )
    while (topics.length > 0 && !this.#task.isClosed)
      await Promise.all(topics.splice(0, CONCURRENT_TOPICS_MAX).map(visit))
  }

  #retentionUsesOf(id: TopicId, uses: readonly Use[]): RetentionUses {
    return {
      hasResults:
        this.#context.image().copySources.hasResults(id) ||
        uses.some(({ kind }) => kind === 'results' || kind === 'progress'),
      losesJobs: uses.some(({ hasLostJobs }) => hasLostJobs),
    }
  }
}
