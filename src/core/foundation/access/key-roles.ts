// The roles that the CLI and the console offer for API keys. A role is only a shorthand: the broker stores the grants
// that it expands to.

import { deadHandlerQueueOf, jobQueueTopicsOf } from '../base/index.ts'
import type { Grant } from './grant.ts'

/** The resources of a key, by the name of the option that lists them. */
export type RoleResources = Readonly<Record<'topics' | 'groups' | 'outputTopics' | 'resultsTopics', readonly string[]>>

interface KeyRole {
  readonly about: string
  /** The resources that the role requires. It accepts no others. */
  readonly needs: readonly (keyof RoleResources)[]
  /** Set if the role derives other names from its resources, which therefore cannot be prefixes. */
  readonly needsExactNames?: true
  readonly grants: (resources: RoleResources) => Grant[]
}

export type KeyRoleName =
  | 'producer'
  | 'consumer'
  | 'worker'
  | 'transform'
  | 'reader'
  | 'requester'
  | 'handler'
  | 'deployer'
  | 'viewer'
  | 'backup'

export const KEY_ROLES: Readonly<Record<KeyRoleName, KeyRole>> = {
  producer: {
    about: 'write to existing topics',
    needs: ['topics'],
    grants: ({ topics }) => [{ actions: ['write'], topics }],
  },
  consumer: { about: 'read topics in a consumer group', needs: ['topics', 'groups'], grants: consumerGrants },
  worker: {
    about: 'create a queue and process its jobs',
    needs: ['topics', 'groups'],
    needsExactNames: true,
    grants: (resources) => [...consumerGrants(resources), ...deadLetterGrants(resources)],
  },
  transform: {
    about: 'consume topics and write to others',
    needs: ['topics', 'groups', 'outputTopics'],
    grants: (resources) => [...consumerGrants(resources), { actions: ['write'], topics: resources.outputTopics }],
  },
  reader: {
    about: 'read topics and create tickets',
    needs: ['topics'],
    grants: ({ topics }) => [{ actions: ['read'], topics }],
  },
  requester: {
    about: 'send jobs and wait for their results',
    needs: ['topics', 'resultsTopics'],
    grants: ({ topics, resultsTopics }) => [
      { actions: ['write'], topics },
      { actions: ['read'], topics: resultsTopics },
    ],
  },
  handler: {
    about: 'process jobs without changing the queue',
    needs: ['topics', 'groups'],
    grants: ({ topics, groups }) => [
      { actions: ['read'], topics },
      { actions: ['work'], groups },
    ],
  },
  deployer: {
    about: 'run naru apply',
    needs: ['topics', 'groups'],
    grants: (resources) => [
      { actions: ['read', 'write', 'create', 'alter', 'push'], topics: resources.topics },
      { actions: ['consume'], groups: resources.groups },
      ...deadLetterGrants(resources),
    ],
  },
  viewer: {
    about: 'see topics, records, queues, groups and health, and change no data',
    needs: ['topics'],
    grants: ({ topics }) => [
      { actions: ['read'], topics },
      { actions: ['describe'], groups: ['*'] },
      { actions: ['monitor'], cluster: true },
    ],
  },
  backup: {
    about: 'create backups, which contain all data, and change nothing',
    needs: [],
    grants: () => [{ actions: ['backup'], cluster: true }],
  },
}

export const JOB_QUEUE_ROLES = ['producer', 'requester', 'worker', 'handler', 'deployer', 'viewer'] as const

export function isJobQueueRole(role: KeyRoleName): role is (typeof JOB_QUEUE_ROLES)[number] {
  return (JOB_QUEUE_ROLES as readonly string[]).includes(role)
}

/**
 * Returns the grants of a role on queues with one name. Whoever processes jobs also reads their results, which a final
 * job needs, and may handle dead jobs.
 */
export function jobQueueGrants(role: (typeof JOB_QUEUE_ROLES)[number], queues: readonly string[]): Grant[] {
  const named = queues.map(jobQueueTopicsOf)
  const resultsTopics = named.flatMap(({ results, progress }) => [results, progress])
  const deadLetters = named.map(({ deadLetter }) => deadLetter)
  const topics = role === 'deployer' || role === 'viewer' ? [...queues, ...resultsTopics, ...deadLetters] : queues
  const resources = { topics, groups: queues, outputTopics: [], resultsTopics }
  // The dead-letter grants of a deployer would otherwise cover every pair of a topic and a queue.
  if (role === 'deployer') return KEY_ROLES.deployer.grants(resources).slice(0, 2)
  const grants = KEY_ROLES[role].grants(resources)
  if (role !== 'worker' && role !== 'handler') return grants
  const groups = queues.map((queue) => deadHandlerQueueOf(queue, queue))
  return [
    ...(role === 'worker'
      ? [
          ...consumerGrants(resources),
          { actions: ['create'], topics } as Grant,
          { actions: ['write', 'create'], topics: [...resultsTopics, ...deadLetters] } as Grant,
        ]
      : grants),
    ...consumerGrants({ ...resources, topics: [...resultsTopics, ...deadLetters], groups }),
  ]
}

function consumerGrants({ topics, groups }: RoleResources): Grant[] {
  return [
    { actions: ['read'], topics },
    { actions: ['consume'], groups },
  ]
}

/**
 * Returns the grant without which a queue that the key creates has no dead-letter topic. A topic prefix is skipped,
 * because it also matches its dead-letter topics.
 */
function deadLetterGrants({ topics, groups }: RoleResources): Grant[] {
  const deadLetterTopics = topics
    .filter((topic) => !topic.endsWith('*'))
    .flatMap((topic) => groups.map((queue) => `${topic}.${queue}${queue.endsWith('*') ? '' : '.dead'}`))
  return deadLetterTopics.length === 0 ? [] : [{ actions: ['write', 'create'], topics: deadLetterTopics }]
}
