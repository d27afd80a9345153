// Describes the permissions of a route for the API reference.

import type { RequiredPermission, RoutePermissions } from '../../../src/edge/operations/index.ts'

const RESOURCES: Readonly<Record<RequiredPermission[1], string>> = {
  topic: 'the topic',
  topics: 'each topic',
  'any-topic': 'each topic that it uses',
  'listed-topics': 'a topic, for it to be listed',
  'group-topics': "the group's topics",
  'schedule-topic': "the schedule's topic",
  group: 'the group',
  queue: 'the queue',
  'listed-groups': 'a group, for it to be listed',
  'group-offsets': 'the group, or `alter` on it',
  'delayed-record': 'the topic, or `alter` on it',
  cluster: 'the cluster',
}

export function describePermissions(needs: RoutePermissions): string {
  if (needs === 'open') return '**Permission:** none.'
  if (needs === 'admitted') return '**Permission:** any valid credential.'
  return `**Permission:** ${needs.map(([action, on]) => `\`${action}\` on ${RESOURCES[on]}`).join(', and ')}.`
}
