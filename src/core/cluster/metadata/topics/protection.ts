// The topic setting `protected`. Only the value that a topic stores counts, so every controller decides alike.

import { hasFeature } from '../features.ts'
import type { ClusterImage } from '../image.ts'
import type { TopicConfigPatch } from '../topic-config.ts'

export function isProtected(config: TopicConfigPatch): boolean {
  return config.protected === 'on'
}

/** Copies the broker's default into the settings of a new topic. */
export function withDefaultProtection(
  image: ClusterImage,
  given: TopicConfigPatch,
  isProtectedByDefault = false,
): TopicConfigPatch {
  return isProtectedByDefault && hasFeature(image, 'protectedTopics') ? { protected: 'on', ...given } : given
}

/** Below its feature level, no topic is protected, so "off" is accepted and not stored. */
export function withoutRedundantProtection(
  image: ClusterImage,
  given: Readonly<Record<string, unknown>> = {},
): Readonly<Record<string, unknown>> {
  const { protected: value, ...others } = given
  return value === 'off' && !hasFeature(image, 'protectedTopics') ? others : given
}
