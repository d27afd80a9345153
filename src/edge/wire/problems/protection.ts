// Words the refusals of the topic setting `protected`. Each names the way to lift the protection.

import type { ProtectedAction, TopicReply } from '../../../core/cluster/metadata/index.ts'
import { Problem } from './problem.ts'

const REFUSED: Readonly<Record<ProtectedAction, (subject: string) => string>> = {
  trim: () => 'it cannot be trimmed',
  retire: () => 'its partitions cannot be retired',
  purge: () => 'its queues cannot be purged',
  'delete-queue': () => 'its queues cannot be deleted',
  'delete-group': (group) => `the offsets of group "${group}", which keep its unread records, cannot be deleted`,
  'discard-dead': () => 'its dead jobs can be discarded only by their positions',
  'cancel-delayed': () => 'its delayed records can be cancelled only one at a time',
  'move-messages': (queue) => `its messages cannot be moved to queue "${queue}", which lacks that protection`,
  'change-setting': (setting) => `${setting} cannot be changed in a way that deletes records or jobs`,
  'delete-copies': (topic) =>
    `topic "${topic}", which has the results, progress or dead letters of its queues, cannot be deleted`,
  'weaken-copies': (topic) => `topic "${topic}", which has the only copies of its dead jobs, refuses deletions too`,
  'expose-copies': (topic) =>
    `its jobs cannot have their only copies in topic "${topic}", which could delete them sooner. Give that topic and ` +
    'its own dead-letter topics a retention that is no shorter, and no queue that deletes the records that it skips',
  unprotect: () => 'that setting cannot be weakened by this request',
}

/** Tells a caller who lacks the permission `delete` that it alone would not be enough. */
export function withProtectionNote(denied: Problem, topic: string, value: 'on' | 'data'): Problem {
  const note = `Topic "${topic}" also has protected=${value}, which refuses this deletion until it is lifted.`
  const detail = `${denied.detail.replace(/\.?$/, '.')} ${note}`
  return new Problem(denied.code, detail, denied.numbers, denied.outcome, denied.headers)
}

export function protectionProblem({
  name,
  action,
  subject = '',
}: Extract<TopicReply, { kind: 'topic-protected' }>): Problem {
  const detail =
    action === undefined
      ? `Topic "${name}" is protected from deletion. To lift the protection, run \`naru topic alter ${name} --config protected=off\`.`
      : `Topic "${name}" has protected=data, so ${REFUSED[action](subject)}. To lift that protection, run ` +
        `\`naru topic alter ${name} --config protected=on\` with a key that has the permission "delete" on the topic.`
  return new Problem('topic-protected', detail, { topic: name })
}
