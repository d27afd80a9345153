// Parses the start of a fetch or subscription, which can be in the state of an indexed topic. Until the state is
// complete, its cursor is an ordinary cursor followed by `_s.<partition>` or `_s.<partition>.<since>`.

import type { FetchRequest, FetchStart, StateProgress } from '../../core/contracts/index.ts'
import { readCursor } from './cursor.ts'
import { parseStartParameter } from './position.ts'
import { Problem } from './problems/problem.ts'

const STATE_SUFFIX = /_s\.(0|[1-9][0-9]{0,5})(?:\.(0|[1-9][0-9]{0,14}))?$/

export function writeStateSuffix({ partition, since }: StateProgress): string {
  return since === null ? `_s.${partition}` : `_s.${partition}.${since}`
}

/** Like `parseStartParameter`, but also accepts `state`. */
export function parseFromOrState(text: string, nowMs: number, onePartition: boolean): FetchStart | Problem {
  if (text !== 'state') return parseStartParameter(text, nowMs, onePartition)
  return { kind: 'cursor', entries: [], state: { partition: 0, since: null } }
}

/** Like `readCursor`, but also accepts the cursor of an incomplete state. */
export function readStartCursor(text: string, parameter?: string): Extract<FetchStart, { kind: 'cursor' }> | Problem {
  const suffix = STATE_SUFFIX.exec(text)
  const entries = readCursor(suffix === null ? text : text.slice(0, suffix.index), parameter)
  if (entries instanceof Problem) return entries
  if (suffix === null) return { kind: 'cursor', entries }
  const since = suffix[2] === undefined ? null : Number(suffix[2])
  return { kind: 'cursor', entries, state: { partition: Number(suffix[1]), since } }
}

/**
 * Returns an error if a request starts in the state and cannot read it. `conflict` names the part of the request that
 * excludes the state, if there is one.
 */
export function checkStateStart(
  { start, topics }: Pick<FetchRequest, 'start' | 'topics'>,
  conflict: string | null = null,
): Problem | null {
  if (start.kind !== 'cursor' || start.state === undefined) return null
  const other = topics.length > 1 ? 'several topics' : conflict
  if (other === null) return null
  return new Problem('invalid', `from=state and its cursors cannot be used with ${other}`, { parameter: 'from' })
}
