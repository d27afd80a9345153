// Workload that creates, rotates and deletes inbound webhooks while brokers fail. Once the faults are healed, every
// broker must accept each acknowledged URL and reject each revoked one.

import type { TopicId } from '../../../src/core/foundation/base/index.ts'
import type { Broker } from '../../../src/core/broker/index.ts'
import type { SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'

interface TrackedUrl {
  readonly topic: string
  readonly topicId: TopicId
  readonly name: string
  readonly hash: string
  /** `doubtful` means that a revocation was attempted but not acknowledged. */
  state: 'valid' | 'doubtful' | 'revoked'
}

export class WebhookClients {
  readonly #random: SimRandom
  readonly #urls: TrackedUrl[] = []
  #count = 0

  constructor(random: SimRandom) {
    this.#random = random
  }

  async step({ broker }: SimClientContext): Promise<void> {
    if (broker.image.names.length === 0) return
    const hash = (this.#count++).toString(16).padStart(64, '0')
    const valid = this.#urls.filter(({ state }) => state === 'valid')
    const old = valid.length === 0 || this.#random.int(0, 2) === 0 ? null : this.#random.pick(valid)
    const address = {
      topic: old?.topic ?? this.#random.pick(broker.image.names),
      name: old?.name ?? `hook-${this.#count}`,
    }
    const isRemoval = old !== null && this.#random.int(0, 1) === 0
    if (old !== null) old.state = 'doubtful'
    const reply = await broker.member.changeWebhook(
      old === null
        ? { kind: 'put-webhook', ...address, by: 'anonymous', hash, settings: { keyPointer: '/id' } }
        : isRemoval
          ? { kind: 'remove-webhook', ...address }
          : { kind: 'rotate-webhook', ...address, hash, overlapMs: 0 },
    )
    if (reply.kind !== 'webhook') return
    if (old !== null) old.state = 'revoked'
    if (!isRemoval) this.#urls.push({ ...address, topicId: reply.webhook.topicId, hash, state: 'valid' })
  }

  check(broker: Broker): void {
    for (const { topicId, name, hash, state: tracked } of this.#urls) {
      const state = broker.image.topicById(topicId) === null ? 'revoked' : tracked
      const isAccepted = broker.image.webhooks.findByUrlHash(hash, broker.nowMs())?.name === name
      assertGuarantee(state !== 'valid' || isAccepted, `the current URL of webhook ${name} is rejected`)
      assertGuarantee(state !== 'revoked' || !isAccepted, `a revoked URL of webhook ${name} is accepted`)
    }
  }
}
