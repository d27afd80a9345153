// The messages of sockets and event streams other than records, which unit.ts writes. Cursors and topic names consist of [A-Za-z0-9._-],
// so they need no escaping.

import type { Problem } from '../wire/index.ts'
import type { Reset } from './feed/unit-reader.ts'
import type { AssignedPlace, MemberPlace } from './member/member-holds.ts'

const encoder = new TextEncoder()

/** `expiresAt`: of the credential; null: it does not end. */
export function welcomeMessage(
  broker: number,
  frameBytesMax: number,
  heartbeatMs: number,
  expiresAt: number | null,
): string {
  const end = expiresAt === null ? {} : { expiresAt }
  return JSON.stringify({ op: 'welcome', broker, frameBytesMax, heartbeatMs, ...end })
}

/** `servedBy`: of a subscription that reads the nearest replicas. */
export function subscribedMessage(id: string, cursor: string, servedBy: readonly number[] | null): string {
  return JSON.stringify({ op: 'subscribed', id, cursor, ...(servedBy === null ? null : { servedBy }) })
}

/** A member has no cursor of its own: the group stores its offsets. */
export function joinedMessage(id: string, generation: number): string {
  return `{"op":"subscribed","id":${JSON.stringify(id)},"generation":${generation}}`
}

export function assignedMessage(sub: string, partitions: readonly AssignedPlace[], generation: number): string {
  return JSON.stringify({ op: 'assigned', sub, partitions, generation })
}

export function revokedMessage(sub: string, partitions: readonly MemberPlace[], generation: number): string {
  return JSON.stringify({ op: 'revoked', sub, partitions, generation })
}

export function positionMessage(sub: string, cursor: string): string {
  return `{"op":"position","sub":${JSON.stringify(sub)},"cursor":"${cursor}"}`
}

/** `records`: a JSON array. `full`: partitions that hand out nothing new. */
export function deliveryMessage(sub: string, records: string, full: readonly number[]): string {
  const told = full.length === 0 ? '' : `,"full":[${full.join()}]`
  return `{"op":"delivery","sub":${JSON.stringify(sub)},"records":${records}${told}}`
}

export function resetMessage(sub: string, reset: Reset): string {
  return JSON.stringify({ op: 'reset', sub, ...resetMembers(reset) })
}

export function answerMessage(op: 'ok' | 'pong', id: string): string {
  return `{"op":"${op}","id":${JSON.stringify(id)}}`
}

export function errorMessage(place: { id?: string | null; sub?: string | null }, problem: Problem): string {
  const { id, sub } = place
  return JSON.stringify({
    op: 'error',
    ...(typeof id === 'string' ? { id } : null),
    ...(typeof sub === 'string' ? { sub } : null),
    problem: problem.body(),
  })
}

export function drainMessage(afterMs: number): string {
  return `{"op":"drain","afterMs":${afterMs}}`
}

/** How long a client should wait before it connects again. */
export function retryEvent(retryMs: number): Uint8Array {
  return encoder.encode(`retry: ${retryMs}\n\n`)
}

export function positionEvent(cursor: string): Uint8Array {
  return event('position', { cursor }, cursor)
}

export function resetEvent(reset: Reset): Uint8Array {
  return event('reset', resetMembers(reset), reset.cursor)
}

/** The event has no id, so the client resumes from the last cursor it was sent. */
export function problemEvent(problem: Problem): Uint8Array {
  return event('problem', { problem: problem.body() }, null)
}

export function drainEvent(afterMs: number): Uint8Array {
  return event('drain', { afterMs }, null)
}

function event(type: string, members: object, id: string | null): Uint8Array {
  const idLine = id === null ? '' : `id: ${id}\n`
  return encoder.encode(`${idLine}event: ${type}\ndata: ${JSON.stringify({ type, ...members })}\n\n`)
}

function resetMembers({ topic, partition, from, to, reason, cursor }: Reset): object {
  return { topic, partition, from, to, reason, cursor }
}
