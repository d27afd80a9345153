// Tracks the deliveries that this broker receives on inbound webhooks, and reports webhooks that keep rejecting them.
// Some senders, such as GitHub, never retry, so a wrong signing secret loses events until someone notices.

import type { Broker } from '../broker/index.ts'
import type { Webhook } from '../cluster/metadata/index.ts'
import { reportWorst, type HealthFinding } from './finding.ts'

/**
 * The outcomes of a delivery. `unverified`: the signature check failed. `rejected`: the request was invalid for another
 * reason. `failed`: the broker could not store the record.
 */
export const WEBHOOK_OUTCOMES = ['stored', 'duplicate', 'unverified', 'rejected', 'failed', 'unknown-url'] as const
export type WebhookOutcome = (typeof WEBHOOK_OUTCOMES)[number]

/** The reasons for which a delivery is stored without a key, a tag or its CloudEvents attributes. */
export const WEBHOOK_WARNING_CODES = [
  'key-missing',
  'tag-missing',
  'key-invalid',
  'tag-invalid',
  'cloudevent-invalid',
] as const
export type WebhookWarningCode = (typeof WEBHOOK_WARNING_CODES)[number]

interface RejectionStreak {
  readonly sinceMs: number
  readonly lastMs: number
  readonly count: number
  readonly code: string
}

const REJECTIONS_MIN = 3
/** How long a webhook is reported after its latest rejection. */
const REPORT_MS = 60 * 60_000

export class WebhookMonitor {
  /** Called for each delivery, to update the metrics. */
  onDelivery: (outcome: WebhookOutcome) => void = () => {}
  /** Called for each warning about a stored delivery, to update the metrics. */
  onWarning: (code: WebhookWarningCode, count: number) => void = () => {}
  readonly #broker: Broker
  /**
   * The consecutive rejections of each webhook. The map is keyed by the webhook's metadata object. Changing the
   * webhook's settings replaces that object and therefore resets the count.
   */
  readonly #streaks = new Map<Webhook, RejectionStreak>()

  constructor(broker: Broker) {
    this.#broker = broker
  }

  /** The number of webhooks that are currently reported for repeatedly rejecting deliveries. */
  get rejectingCount(): number {
    return this.#rejecting().length
  }

  /** Records a delivery. `webhook` is null if the URL is unknown, and `code` is the error code of the response. */
  record(webhook: Webhook | null, outcome: WebhookOutcome, code = ''): void {
    this.onDelivery(outcome)
    if (webhook === null || outcome === 'failed') return
    if (outcome === 'stored' || outcome === 'duplicate') return void this.#streaks.delete(webhook)
    const lastMs = this.#broker.nowMs()
    const { sinceMs = lastMs, count = 0 } = this.#streaks.get(webhook) ?? {}
    this.#streaks.set(webhook, { sinceMs, lastMs, count: count + 1, code })
  }

  findings(): HealthFinding[] {
    return reportWorst(
      this.#rejecting(),
      ([, { count }]) => count,
      ([{ topicId, name }, { sinceMs, count, code }]) => {
        const topic = this.#broker.image.topicById(topicId)?.name ?? topicId
        const what = `Webhook ${name} of topic ${topic} has rejected its last ${count} deliveries (latest error: ${code})`
        return { code: 'webhook-rejecting', subject: { topic }, what, sinceMs }
      },
    )
  }

  /** Returns the webhooks that have enough consecutive rejections to be reported. First removes outdated entries. */
  #rejecting(): [Webhook, RejectionStreak][] {
    const { webhooks } = this.#broker.image
    const nowMs = this.#broker.nowMs()
    for (const [webhook, { lastMs }] of this.#streaks) {
      const isCurrent = webhooks.named(webhook.topicId, webhook.name) === webhook
      if (!isCurrent || nowMs - lastMs > REPORT_MS) this.#streaks.delete(webhook)
    }
    return [...this.#streaks].filter(([, { count }]) => count >= REJECTIONS_MIN)
  }
}
