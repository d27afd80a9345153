// Lets a standalone broker with many partitions become ready before they are open. The topics open in the background,
// and a topic that a request waits for goes first. The coordinators and all other background work start after the last
// topic, so they never see a closed one.
//
// A broker in a cluster never defers, because it must report its corrupt replicas before it can be elected.

import { isResuming, type TopicId } from '../../foundation/base/index.ts'
import { ARCHIVE_TOPIC, type ClusterImage } from '../../cluster/metadata/index.ts'
import type { Clock } from '../../foundation/ports/index.ts'
import type { ReplicaManager } from './replicas.ts'

/** Fewer partitions open in about the time that the rest of the start takes. */
export const DEFERRED_PARTITIONS_MIN = 500

/**
 * Returns true if the image has at least `partitionsMin` partitions, and each topic can serve requests on its own. An
 * archived topic needs the archive's coordinator, and a recovered partition needs `PartitionResumer`.
 */
export function shouldDeferTopics(image: ClusterImage, partitionsMin: number): boolean {
  if (image.topicNamed(ARCHIVE_TOPIC) !== null) return false
  const partitions = [...image.topics()].flatMap((topic) => topic.partitions)
  return partitions.length >= partitionsMin && !partitions.some(({ losses }) => isResuming(losses))
}

export interface DeferredTopicsContext {
  readonly clock: Clock
  readonly replicas: Pick<ReplicaManager, 'hasDeferred' | 'openDeferred' | 'openNextDeferred'>
  readonly isClosing: () => boolean
  readonly halt: (why: string, error: unknown) => void
}

export class DeferredTopics {
  readonly #context: DeferredTopicsContext
  /**
   * Resolves to true when all topics are open, and is null from then on. It resolves to false, and stays set, if the
   * broker stops first.
   */
  allOpened: Promise<boolean> | null = null
  /** The latest call of `open`. Topics open in the order of the calls. */
  #lastRequested: Promise<boolean> | null = null

  constructor(context: DeferredTopicsContext) {
    this.#context = context
  }

  /** Opens the topics in the background. Calls `onOpened` after the last one, before any waiting request continues. */
  start(onOpened: () => void): void {
    this.allOpened = this.#haltOnError(this.#openAll(onOpened))
  }

  /** Opens one topic ahead of the others. Resolves to false if the broker stops first. */
  async open(topicId: TopicId): Promise<boolean> {
    const { replicas, isClosing } = this.#context
    const opening = isClosing() ? null : replicas.openDeferred(topicId)
    if (opening === null) return !isClosing()
    return (this.#lastRequested = this.#haltOnError(opening.then(() => !isClosing())))
  }

  /** Resolves when no partition is being opened. Call it after the broker has begun to close. */
  async close(): Promise<void> {
    await this.allOpened
    await this.#lastRequested
  }

  async #openAll(onOpened: () => void): Promise<boolean> {
    const { clock, replicas, isClosing } = this.#context
    do {
      // Let waiting requests queue their topics first.
      await new Promise<void>((resolve) => clock.yieldToEventLoop(resolve))
      if (isClosing()) return false
      await replicas.openNextDeferred()
    } while (replicas.hasDeferred)
    if (isClosing()) return false
    this.allOpened = null
    onOpened()
    return true
  }

  #haltOnError(opening: Promise<boolean>): Promise<boolean> {
    return opening.catch((error: unknown) => {
      this.#context.halt('a partition cannot be opened', error)
      return false
    })
  }
}
