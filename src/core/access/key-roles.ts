// The roles of `naru key create --role`. A role is only a shorthand: the broker stores the grants that it expands to.

/** The resources of a key, by the name of the option that lists them. */
export type RoleResources = Readonly<Record<'topics' | 'groups' | 'outputTopics', readonly string[]>>

export interface RoleGrant {
  readonly actions: readonly string[]
  readonly topics?: readonly string[]
  readonly groups?: readonly string[]
}

interface KeyRole {
  /** The resources that the role requires. It accepts no others. */
  readonly needs: readonly (keyof RoleResources)[]
  /** Set if the role derives other names from its resources, which therefore cannot be prefixes. */
  readonly needsExactNames?: true
  readonly grants: (resources: RoleResources) => RoleGrant[]
}

export type KeyRoleName = 'producer' | 'consumer' | 'worker' | 'transform'

export const KEY_ROLES: Readonly<Record<KeyRoleName, KeyRole>> = {
  producer: { needs: ['topics'], grants: ({ topics }) => [{ actions: ['write'], topics }] },
  consumer: { needs: ['topics', 'groups'], grants: consumerGrants },
  worker: {
    needs: ['topics', 'groups'],
    needsExactNames: true,
    grants: (resources) => [...consumerGrants(resources), deadLetterGrant(resources)],
  },
  transform: {
    needs: ['topics', 'groups', 'outputTopics'],
    grants: (resources) => [...consumerGrants(resources), { actions: ['write'], topics: resources.outputTopics }],
  },
}

function consumerGrants({ topics, groups }: RoleResources): RoleGrant[] {
  return [
    { actions: ['read'], topics },
    { actions: ['consume'], groups },
  ]
}

/** Returns the grant without which a queue that the key creates has no dead-letter topic. */
function deadLetterGrant({ topics, groups }: RoleResources): RoleGrant {
  const deadLetterTopics = topics.flatMap((topic) => groups.map((queue) => `${topic}.${queue}.dead`))
  return { actions: ['write', 'create'], topics: deadLetterTopics }
}
