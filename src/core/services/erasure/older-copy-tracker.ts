// What one round of an erasure learns about the copies from before feature level 14 (see older-copies.ts).

import {
  type CopyKind,
  type Erasure,
  OBSTACLES_MAX,
  resolveTopicConfig,
  retentionPeriodMs,
  type TopicImage,
} from '../../cluster/metadata/index.ts'
import { limits, type TopicId } from '../../foundation/base/index.ts'
import { type ErasureContext, Obstacle } from './context.ts'
import type { CopyChains } from './copy-chains.ts'
import { findOrphans, listOrphanKinds, mayHaveOlderResults, type Orphans } from './older-copies.ts'
import type { ErasureSelector } from './selection.ts'
import { toReceiptDate } from './tombstones.ts'
import { type FoundRecord, listResultTopics, type SearchedTopic } from './topic-search.ts'

export class OlderCopyTracker {
  /** The topics with older results, each with the fingerprints of the erased jobs that may have one. */
  readonly jobs = new Map<TopicId, Set<string>>()
  readonly #context: ErasureContext
  readonly #erasure: Erasure
  readonly #selector: ErasureSelector

  constructor(context: ErasureContext, erasure: Erasure, selector: ErasureSelector) {
    this.#context = context
    this.#erasure = erasure
    this.#selector = selector
  }

  noteJobs({ topic: { name }, queues }: SearchedTopic, records: readonly FoundRecord[]): void {
    for (const results of listResultTopics(this.#context, name, queues)) {
      if (!mayHaveOlderResults(this.#context.image(), results)) continue
      const jobs = this.jobs.getOrInsert(results.id, new Set())
      for (const { partition, offset, job } of records)
        jobs.add(this.#selector.fingerprints.ofJob({ topic: name, job, partition, offset }))
      if (jobs.size > 2 * limits.ERASURE_FINGERPRINTS_MAX)
        throw new Obstacle(
          `More than ${2 * limits.ERASURE_FINGERPRINTS_MAX} erased jobs of topic "${name}" may have results. Delete its results topic.`,
        )
    }
  }

  /** Adds the orphans to the erasure, in the topics that the request has named for that. */
  async selectOrphans(chains: CopyChains): Promise<void> {
    for (const name of this.#erasure.untracedIn ?? []) {
      const topic = this.#context.image().topicNamed(name)
      if (topic === null) continue
      for (const copies of listOrphanKinds(chains, name)) {
        const { selection } = await this.#findOrphans(chains, topic, copies)
        for (const origin of selection?.origins ?? []) this.#selector.origins.add(origin)
        for (const job of selection?.jobs ?? []) this.jobs.getOrInsert(topic.id, new Set()).add(job)
      }
    }
  }

  /** Counts the orphans that the erasure leaves. */
  async listUntraced(
    chains: CopyChains,
    copyTopics: readonly SearchedTopic[],
    resultTopics: readonly TopicImage[],
  ): Promise<Erasure['untraced']> {
    const searched: [TopicImage, CopyKind][] = [
      ...copyTopics.map(({ topic }): [TopicImage, CopyKind] => [topic, 'records']),
      ...resultTopics.map((topic): [TopicImage, CopyKind] => [topic, 'results']),
    ]
    const untraced: Erasure['untraced'][number][] = []
    for (const [topic, copies] of searched) {
      const { count, newestAt, selection } = await this.#findOrphans(chains, topic, copies)
      if (count === 0) continue
      const { config } = resolveTopicConfig(topic.config, this.#context.topicDefaults)
      // Retention deletes whole segments.
      const expiresAt = toReceiptDate(newestAt + config.segmentMs + retentionPeriodMs({ ...config, keep: 'recent' }))
      const expiry = expiresAt !== null && { expiresAt }
      untraced.push({ topic: topic.name, copies, count, isErasable: selection !== null, ...expiry })
    }
    return untraced.slice(0, OBSTACLES_MAX)
  }

  #findOrphans(chains: CopyChains, topic: TopicImage, copies: CopyKind): Promise<Orphans> {
    const jobs = new Set(this.jobs.values().flatMap((own) => own))
    const others = this.#context
      .image()
      .erasures.inForce()
      .flatMap(({ id, orders }) => (id === this.#erasure.id ? [] : orders))
    const used = others.reduce((sum, { keys = [] }) => sum + keys.length, jobs.size)
    // Orphans get half of the cluster's room, so that they cannot block other erasures.
    const jobsMax = Math.max(0, limits.ERASURE_FINGERPRINTS_MAX - used)
    return findOrphans(this.#context, topic, copies, { selector: this.#selector, chains, jobs, jobsMax })
  }
}
