// Describes how a topic from before feature level 16 changes at that level. An upgrade and a restore report the same.

import type { TopicConfig } from '../../cluster/metadata/index.ts'
import type { Use } from './effect.ts'

export interface DefaultChange {
  readonly topic: string
  readonly queue?: string
  readonly setting: string
  readonly from: string
  readonly to: string
}

export function* listDefaultChanges(
  topic: string,
  before: TopicConfig,
  after: TopicConfig,
  uses: readonly Use[],
): Iterable<DefaultChange> {
  if (before.cleanup !== after.cleanup) yield { topic, setting: 'cleanup', from: before.cleanup, to: after.cleanup }
  for (const { name: queue = '', dropsLastValues, isPush, hasTags } of uses.filter(({ kind }) => kind === 'queue')) {
    if (before.keep !== after.keep) yield { topic, queue, setting: 'keep', from: before.keep, to: after.keep }
    if (dropsLastValues) yield { topic, queue, setting: 'mergeKeepsLast', from: 'false', to: 'true' }
    if (isPush && !hasTags) yield { topic, queue, setting: 'tags', from: '[]', to: 'omitted' }
  }
}

/** `occasion` names what gives the topic its new defaults. */
export function describeLossyQueue(topic: string, queue: string, occasion: 'upgrade' | 'restore'): string {
  return (
    `"${queue}" has lost jobs to retention, so topic "${topic}" keeps keep=recent, and all of its queues can lose more. ` +
    `Delete that queue if it is unused, or run this after the ${occasion}: naru topic alter ${topic} --config keep=queues`
  )
}
