// A stream is the sequence of entries of one kind that belong to one queue or webhook. Its name includes the topic id
// and the owner's creation time, so a recreated topic, queue or webhook starts with empty streams.

import { isTopicId, isValidResourceName, limits, schema, type TopicId } from '../../../foundation/base/index.ts'

/**
 * The limits of each kind of stream: its stored size, and the rate at which one broker may add to it. A stream that has
 * been idle accepts its whole size at once.
 */
export const STREAM_KINDS = {
  /** Failed attempts, and the push requests that belong to the same story: retries, test events and resends. */
  attempts: { bytesMax: limits.ATTEMPT_HISTORY_BYTES_MAX, bytesPerS: 512 << 10 },
  /** Push requests that succeeded at once. They have their own stream, so that they do not evict the failures. */
  successes: { bytesMax: limits.ATTEMPT_SAMPLE_BYTES_MAX, bytesPerS: 8 << 10 },
  /** Rejected webhook deliveries. */
  rejections: { bytesMax: limits.ATTEMPT_SAMPLE_BYTES_MAX, bytesPerS: 4 << 10 },
} as const

export type StreamKind = keyof typeof STREAM_KINDS

/** Identifies a queue or a webhook. */
export interface StreamOwner {
  readonly topicId: TopicId
  readonly name: string
  readonly createdAt: number
}

export function streamName(kind: StreamKind, { topicId, name, createdAt }: StreamOwner): string {
  return `${kind}/${topicId}/${name}/${createdAt}`
}

export function kindOfStream(stream: string): StreamKind {
  return stream.slice(0, stream.indexOf('/')) as StreamKind
}

export function topicIdOfStream(stream: string): TopicId {
  return stream.split('/', 2)[1] as TopicId
}

/** Returns the text that is hashed to select a stream's coordinator. It is the same for all streams of an owner. */
export function routingKeyOfStream(stream: string): string {
  return stream.slice(stream.indexOf('/') + 1, stream.lastIndexOf('/'))
}

export const isStreamName = schema.stringWhere((text) => {
  const [kind, topicId = '', name = '', ...rest] = text.split('/')
  return Object.hasOwn(STREAM_KINDS, kind) && isTopicId(topicId) && isValidResourceName(name) && rest.length === 1
})
