/**
 * The lifecycle of a feature that keeps its state in an internal topic: archiving, groups, queues, schedules or
 * transactions. The broker keeps these services in one list and calls each method on all of them.
 */
export interface CoordinatorServiceLifecycle {
  /**
   * Starts loading this broker's share of the internal topic: the partitions that it leads. Requests wait until loading
   * has finished.
   */
  start(): void
  /**
   * Called when any topic is created, or when its settings, partitions or leaders change. May be called before `start`.
   */
  topicChanged(topic: string): void
  /** Called when any topic is deleted. */
  topicRemoved?(): void
  /** Stops accepting commands. Resolves when every appended record is committed or lost. */
  close(): Promise<void>
}
