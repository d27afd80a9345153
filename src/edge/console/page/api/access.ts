// Tracks the current user's identity and permissions, so that the console can hide actions that the broker would
// reject. The broker still authorizes every request. This module only mirrors the grant rules of `core/access`.

import { signal } from '@preact/signals'
import type { Grant, WhoAmI } from '../../../../../openapi/client/types.gen.ts'
import { ask } from './ask.ts'
import { keyWanted } from './key.ts'

type Action = Grant['actions'][number]

/** The current user's identity and grants. Null until the broker has responded. */
export const me = signal<WhoAmI | null>(null)

const AGAIN_MS = 2_000

/** Loads the current user, retrying until the broker responds. Stops retrying if the broker requires an API key. */
export async function lookWhoIAm(): Promise<void> {
  try {
    me.value = await ask<WhoAmI>('v1/whoami')
  } catch {
    me.value = null
    if (keyWanted.value === null) setTimeout(() => void lookWhoIAm(), AGAIN_MS)
  }
}

export function mayOnTopic(action: Action, topic: string): boolean {
  return grants().some(({ actions, topics = [] }) => actions.includes(action) && covers(topics, topic))
}

export function mayOnGroup(action: Action, group: string): boolean {
  return grants().some(({ actions, groups = [] }) => actions.includes(action) && covers(groups, group))
}

export function mayOnCluster(action: Action): boolean {
  return grants().some(({ actions, cluster }) => actions.includes(action) && cluster === true)
}

/** Returns true if the user may perform `action` on at least one topic pattern. */
export function mayOnSomeTopic(action: Action): boolean {
  return grants().some(({ actions, topics = [] }) => actions.includes(action) && topics.length > 0)
}

/** The grants that every client has if authentication is off. */
const ALL: readonly Grant[] = [
  {
    actions: [
      ...(['describe', 'read', 'write', 'create', 'alter', 'delete'] as const),
      ...(['consume', 'monitor', 'operate', 'access'] as const),
    ],
    topics: ['*'],
    groups: ['*'],
    cluster: true,
  },
]

function grants(): readonly Grant[] {
  if (me.value === null) return []
  return me.value.access === 'open' ? ALL : me.value.grants
}

function covers(patterns: readonly string[], name: string): boolean {
  return patterns.some((pattern) => (pattern.endsWith('*') ? name.startsWith(pattern.slice(0, -1)) : name === pattern))
}
