// Formats grants for display, such as `read, write on topics orders, logs.*; monitor on the cluster`.

import type { Grant } from './grant.ts'

export function formatGrants(grants: readonly Grant[]): string {
  return grants.map(formatGrant).join('; ') || 'none'
}

function formatGrant({ actions, topics = [], groups = [], cluster }: Grant): string {
  const on = [
    ...(topics.length === 0 ? [] : [`topics ${topics.join(', ')}`]),
    ...(groups.length === 0 ? [] : [`groups ${groups.join(', ')}`]),
    ...(cluster === true ? ['the cluster'] : []),
  ]
  return `${actions.join(', ')} on ${on.join(' and ')}`
}
