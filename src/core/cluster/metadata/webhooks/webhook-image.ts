// The inbound webhooks in the metadata image: an immutable index by topic and by URL.

import { PersistentMap, type TopicId } from '../../../foundation/base/index.ts'
import type { Webhook, WebhookRecord } from './webhook-records.ts'

export class WebhookImage {
  static readonly empty = new WebhookImage(PersistentMap.empty(), PersistentMap.empty(), 0)

  /** The number of webhooks of all topics. */
  readonly count: number
  readonly #byTopic: PersistentMap<readonly Webhook[]>
  readonly #byUrlHash: PersistentMap<Webhook>

  private constructor(byTopic: PersistentMap<readonly Webhook[]>, byUrlHash: PersistentMap<Webhook>, count: number) {
    this.#byTopic = byTopic
    this.#byUrlHash = byUrlHash
    this.count = count
  }

  /** Returns the webhooks of a topic, sorted by name. */
  ofTopic(topicId: TopicId): readonly Webhook[] {
    return this.#byTopic.get(topicId) ?? []
  }

  *all(): Iterable<Webhook> {
    for (const webhooks of this.#byTopic.values()) yield* webhooks
  }

  named(topicId: TopicId, name: string): Webhook | null {
    return this.ofTopic(topicId).find((webhook) => webhook.name === name) ?? null
  }

  /** Returns the webhook whose URL has this hash, or null if the URL is unknown or has expired. */
  findByUrlHash(hash: string, nowMs: number): Webhook | null {
    const webhook = this.#byUrlHash.get(hash)
    const isValid = webhook?.urls.some((url) => url.hash === hash && (url.until === null || url.until > nowMs))
    return isValid === true ? webhook! : null
  }

  /** Returns the image with `record` applied. Applying a record is idempotent. */
  apply(record: WebhookRecord): WebhookImage {
    const others = this.ofTopic(record.topicId).filter(({ name }) => name !== record.name)
    if (record.kind === 'webhook-removed') return this.#withWebhooks(record.topicId, others)
    const { kind: _, ...webhook } = record
    const sorted = [...others, webhook].sort((a, b) => (a.name < b.name ? -1 : 1))
    return this.#withWebhooks(record.topicId, sorted)
  }

  withoutTopic(topicId: TopicId): WebhookImage {
    return this.#byTopic.has(topicId) ? this.#withWebhooks(topicId, []) : this
  }

  /** Yields the records that rebuild this image when applied to an empty one. */
  *snapshotRecords(): Iterable<WebhookRecord> {
    for (const webhook of this.all()) yield { kind: 'webhook-put', ...webhook }
  }

  #withWebhooks(topicId: TopicId, webhooks: readonly Webhook[]): WebhookImage {
    const before = this.ofTopic(topicId)
    let byUrlHash = this.#byUrlHash
    for (const removed of before.filter((webhook) => !webhooks.includes(webhook))) {
      for (const { hash } of removed.urls) byUrlHash = byUrlHash.without(hash)
    }
    for (const added of webhooks.filter((webhook) => !before.includes(webhook))) {
      for (const { hash } of added.urls) byUrlHash = byUrlHash.with(hash, added)
    }
    const byTopic = webhooks.length === 0 ? this.#byTopic.without(topicId) : this.#byTopic.with(topicId, webhooks)
    return new WebhookImage(byTopic, byUrlHash, this.count - before.length + webhooks.length)
  }
}
