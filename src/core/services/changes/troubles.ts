// Remembers, for the health report, the topics whose settings refuse their writers and the harmful changes that no
// response could report. Each topic has at most one entry of each kind.

import type { ClusterImage, TopicImage } from '../../cluster/metadata/index.ts'
import type { TopicId } from '../../foundation/base/index.ts'

/** How long an entry lasts after its latest occurrence, and how many occurrences make it worth reporting. */
const KINDS = {
  'writes-refused': { lastsMs: 10 * 60_000, countMin: 3 },
  'harmful-change': { lastsMs: 60 * 60_000, countMin: 1 },
}
type TroubleKind = keyof typeof KINDS

interface Trouble {
  readonly kind: TroubleKind
  readonly topicId: TopicId
  /** A change to the settings ends `writes-refused`, but does not undo the harm of an earlier change. */
  readonly config: TopicImage['config']
  readonly why: string
  readonly count: number
  readonly atMs: number
}

export class TopicTroubles {
  readonly #entries = new Map<string, Trouble>()

  note(kind: TroubleKind, { id: topicId, config }: TopicImage, why: string, atMs: number): void {
    const known = this.#entries.get(kind + topicId)
    const count = known?.config === config ? known.count + 1 : 1
    this.#entries.set(kind + topicId, { kind, topicId, config, why, count, atMs })
  }

  /** Yields the current troubles, and forgets those that have ended. */
  *list(image: ClusterImage, nowMs: number): Iterable<{ kind: TroubleKind; topic: string; why: string }> {
    for (const [key, { kind, topicId, config, why, count, atMs }] of this.#entries) {
      const topic = image.topicById(topicId)
      const isResolved = kind === 'writes-refused' && topic?.config !== config
      if (topic === null || isResolved || nowMs - atMs > KINDS[kind].lastsMs) this.#entries.delete(key)
      else if (count >= KINDS[kind].countMin) yield { kind, topic: topic.name, why }
    }
  }
}
