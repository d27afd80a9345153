// Reconciles the local replicas with the latest metadata image, one change at a time.
//
// Creating or deleting many partitions takes seconds. Leases and read barriers must not wait for that, so this class
// tracks separately when the changes that they depend on have been applied.

import { type ClusterDelta, type ClusterImage, findPartition, type TopicImage } from '../metadata/index.ts'

/**
 * The changes that a caller waits for. `demotions` are the leaderships that this broker has lost, and `routine` is
 * everything but the creation and deletion of many partitions.
 */
export type FollowedChanges = 'demotions' | 'routine' | 'all'

export interface ImageFollowerDeps {
  readonly nodeId: number
  readonly follow: (delta: ClusterDelta) => Promise<void>
  /** Applies changes to open topics while `follow` is busy with others. Resolves to false if it skipped any. */
  readonly followAhead: (topics: readonly TopicImage[]) => Promise<boolean>
  readonly onFailed: (error: unknown) => void
}

/** A change is bulk work if it creates or deletes this many partitions. */
const BULK_PARTITIONS_MIN = 64

export class ImageFollower {
  readonly #deps: ImageFollowerDeps
  #latest: ClusterImage
  /** The image that was last passed to `follow`. */
  #followed: ClusterImage
  /** Whether a reconciliation with the latest image is already queued. */
  #isDue = false
  #bulkChanges = 0
  readonly #applied: Record<FollowedChanges, Promise<void>> = {
    demotions: Promise.resolve(),
    routine: Promise.resolve(),
    all: Promise.resolve(),
  }

  constructor(image: ClusterImage, deps: ImageFollowerDeps) {
    this.#latest = this.#followed = image
    this.#deps = deps
  }

  /** Resolves when the replicas have applied the given changes of all images so far. */
  applied(changes: FollowedChanges): Promise<void> {
    return this.#applied[changes]
  }

  advance(image: ClusterImage): void {
    const { nodeId, followAhead, onFailed } = this.#deps
    const before = this.#latest
    const applied = this.#applied
    this.#latest = image
    if (!this.#isDue) applied.all = applied.all.then(() => this.#followLatest()).catch(onFailed)
    this.#isDue = true
    const { all } = applied
    const { changed, removed } = image.deltaSince(before)
    let resized = 0
    for (const id of removed) resized += before.topicById(id)!.partitions.length
    for (const { id, nextPartition } of changed) resized += nextPartition - (before.topicById(id)?.nextPartition ?? 0)
    const done =
      this.#bulkChanges === 0 ? all : followAhead(changed).then((isDone) => (isDone ? undefined : all), onFailed)
    const isDemoted = changed.some((topic) => hasLostLeadership(nodeId, before.topicById(topic.id), topic))
    if (isDemoted) applied.demotions = applied.demotions.then(() => done)
    if (isDemoted || resized < BULK_PARTITIONS_MIN) applied.routine = applied.routine.then(() => done)
    if (resized < BULK_PARTITIONS_MIN) return
    this.#bulkChanges++
    void all.then(() => this.#bulkChanges--)
  }

  async #followLatest(): Promise<void> {
    this.#isDue = false
    const delta = this.#latest.deltaSince(this.#followed)
    this.#followed = this.#latest
    if (delta.changed.length > 0 || delta.removed.length > 0) await this.#deps.follow(delta)
  }
}

function hasLostLeadership(nodeId: number, before: TopicImage | null, after: TopicImage): boolean {
  return (before?.partitions ?? []).some(
    ({ partition, leader, leaderEpoch }) =>
      leader === nodeId && findPartition(after, partition)?.leaderEpoch !== leaderEpoch,
  )
}
