// Parses the start of a fetch or subscription, which can be in the state of an indexed topic. Until the state is
// complete, its cursor is an ordinary cursor followed by `_s.<partition>`. After the partition's first page, the
// fields of its `StateBasis` follow: `.<offset>.<endOffset>`, and `.<epoch>` if it is known.

import type { FetchRequest, FetchStart, StateProgress } from '../../core/data/contracts/index.ts'
import { readCursor } from './cursor.ts'
import { parseStartParameter } from './position.ts'
import { Problem } from './problems/problem.ts'

const STATE_SUFFIX = /_s\.(0|[1-9][0-9]{0,5})(?:\.([0-9]{1,15})\.([0-9]{1,15})(?:\.([0-9]{1,10}))?)?$/

export function writeStateSuffix({ partition, since }: StateProgress): string {
  if (since === null) return `_s.${partition}`
  return `_s.${partition}.${since.offset}.${since.endOffset}${since.epoch === null ? '' : `.${since.epoch}`}`
}

/** Like `parseStartParameter`, but also accepts `state` and `last:N`. */
export function parseFromOrState(text: string, nowMs: number, onePartition: boolean): FetchStart | Problem {
  if (text.startsWith('last:')) return parseLastMatches(text.slice('last:'.length))
  if (text !== 'state') return parseStartParameter(text, nowMs, onePartition)
  return { kind: 'cursor', entries: [], state: { partition: 0, since: null } }
}

function parseLastMatches(count: string): FetchStart | Problem {
  if (/^[1-9][0-9]{0,3}$/.test(count)) return { kind: 'last', count: Number(count), countsMatches: true }
  return new Problem('malformed', 'from=last: needs a number from 1 to 9999, as in from=last:50', { parameter: 'from' })
}

/** Like `readCursor`, but also accepts the cursor of an incomplete state. `from` is where the client first started. */
export function readStartCursor(
  text: string,
  parameter?: string,
  from?: string,
): Extract<FetchStart, { kind: 'cursor' }> | Problem {
  const suffix = STATE_SUFFIX.exec(text)
  const entries = readCursor(suffix === null ? text : text.slice(0, suffix.index), parameter)
  if (entries instanceof Problem) return entries
  if (suffix === null) return { kind: 'cursor', entries, ...(from === 'state' && { followsState: true }) }
  const [partition, offset, endOffset, epoch] = suffix.slice(1).map(Number)
  const since = Number.isNaN(offset) ? null : { offset, endOffset, epoch: Number.isNaN(epoch) ? null : epoch }
  return { kind: 'cursor', entries, state: { partition, since } }
}

/**
 * Returns an error if a request starts in the state or at the last matches, and cannot do so. `conflict` names the
 * part of the request that excludes the state, if there is one.
 */
export function checkStateStart(
  { start, topics }: Pick<FetchRequest, 'start' | 'topics'>,
  conflict: string | null = null,
): Problem | null {
  if (start.kind === 'last' && start.countsMatches === true && ![null, 'follow=true', 'until'].includes(conflict))
    return new Problem('invalid', `from=last:${start.count} cannot be used with ${conflict}`, { parameter: 'from' })
  if (start.kind !== 'cursor' || start.state === undefined) return null
  const other = topics.length > 1 ? 'several topics' : conflict
  if (other === null) return null
  return new Problem('invalid', `from=state and its cursors cannot be used with ${other}`, { parameter: 'from' })
}
