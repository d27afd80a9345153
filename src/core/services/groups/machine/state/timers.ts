// The session, poll, rebalance, plan and offset retention timers of a group. Applying a record starts its timers. When
// a coordinator loads its log, every timer therefore restarts with its full duration. Heartbeats and polls reset timers
// without writing a record.

import type { TimerChange } from '../../../../foundation/machine/index.ts'
import type { GroupCommand } from '../commands.ts'
import type { ClassicMemberRecord } from './classic-records.ts'
import type { GroupStateRecord, MemberStateRecord } from './records.ts'

type Change = TimerChange<GroupCommand>

const EXPIRY_RECHECK_MS = 1_000

/**
 * Restarts the session timer, extended by `waitMs`. Also restarts the poll timer if `isProgress` is set, as it is for
 * polls and commits.
 */
export function renewSessionTimers(record: MemberStateRecord, waitMs: number, isProgress: boolean): Change[] {
  const changes = [startSessionTimer(record, waitMs)]
  if (isProgress) changes.push(startPollTimer(record, waitMs))
  return changes
}

/**
 * Returns the timer changes to apply when a member's record is written. The member's session is not extended if other
 * members caused the write.
 */
export function memberTimerChanges(before: MemberStateRecord | null, now: MemberStateRecord): Change[] {
  const changes: Change[] = []
  if (before?.sessionMs !== now.sessionMs) changes.push(startSessionTimer(now, 0))
  if (now.isAway) changes.push({ timer: pollTimer(now), afterMs: null })
  else if (before?.pollMs !== now.pollMs || before.isAway) changes.push(startPollTimer(now, 0))
  const isDropping = now.revoking.length > 0
  if (isDropping !== (before !== null && before.revoking.length > 0)) {
    const { group, member } = now
    const timer = rebalanceTimer(now)
    if (!isDropping) changes.push({ timer, afterMs: null })
    else changes.push({ timer, afterMs: now.rebalanceMs, command: { kind: 'rebalance-expired', group, member } })
  }
  return changes
}

export function postponeSessionExpiry(command: Extract<GroupCommand, { kind: 'session-expired' }>): Change {
  return { timer: sessionTimer(command), afterMs: EXPIRY_RECHECK_MS, command }
}

/** Cancels all timers of a removed member. */
export function cancelMemberTimers(record: MemberStateRecord): Change[] {
  return [sessionTimer(record), pollTimer(record), rebalanceTimer(record)].map((timer) => ({ timer, afterMs: null }))
}

/** Returns the changes to the refresh, plan and offset retention timers for a new group record. */
export function groupTimerChanges(before: GroupStateRecord | null, now: GroupStateRecord): Change[] {
  const { group, epoch, planMs, emptySince } = now
  const changes: Change[] = []
  const isAwaited = now.plannedEpoch < epoch && now.settings.assignor === 'leader'
  if (now.isCut || (now.plannedEpoch < epoch && !isAwaited)) changes.push(scheduleGroupRefresh(group))
  else changes.push({ timer: refreshTimer(group), afterMs: null })
  if (!isAwaited) changes.push({ timer: planTimer(group), afterMs: null })
  else {
    const isPlanAlreadyRequested = before?.epoch === epoch && before.leader === now.leader
    if (!isPlanAlreadyRequested)
      changes.push({ timer: planTimer(group), afterMs: planMs, command: { kind: 'plan-expired', group, epoch } })
  }
  if (emptySince !== null && before?.emptySince !== emptySince) changes.push(scheduleOffsetsExpiry(group, 0))
  if (emptySince === null && before !== null && before.emptySince !== null) {
    changes.push({ timer: offsetsTimer(group), afterMs: null })
  }
  if (now.classic !== undefined && now.classic !== before?.classic) {
    const { phase, phaseMs } = now.classic
    const timer = `phase/${group}`
    if (phase === 'empty' || phase === 'stable') changes.push({ timer, afterMs: null })
    else changes.push({ timer, afterMs: phaseMs, command: { kind: 'classic-phase-expired', group } })
  }
  return changes
}

export function renewClassicSession({ group, member, sessionMs }: ClassicMemberRecord): Change {
  const command: GroupCommand = { kind: 'classic-session-expired', group, member }
  return { timer: classicSessionTimer(group, member), afterMs: sessionMs, command }
}

export function cancelClassicSession(group: string, member: string): Change {
  return { timer: classicSessionTimer(group, member), afterMs: null }
}

/** Cancels all timers of a removed group. */
export function cancelGroupTimers(group: string): Change[] {
  return [planTimer(group), refreshTimer(group), offsetsTimer(group)].map((timer) => ({ timer, afterMs: null }))
}

/** Schedules an immediate refresh to continue work that did not fit in the previous decision. */
export function scheduleGroupRefresh(group: string): Change {
  return { timer: refreshTimer(group), afterMs: 0, command: { kind: 'refresh', group } }
}

/** Schedules a check of whether the offsets of an empty group have expired. */
export function scheduleOffsetsExpiry(group: string, afterMs: number): Change {
  return { timer: offsetsTimer(group), afterMs, command: { kind: 'offsets-expired', group } }
}

function startSessionTimer(record: MemberStateRecord, waitMs: number): Change {
  const { group, member, sessionMs } = record
  const command: GroupCommand = { kind: 'session-expired', group, member }
  return { timer: sessionTimer(record), afterMs: sessionMs + waitMs, command }
}

function startPollTimer(record: MemberStateRecord, waitMs: number): Change {
  const { group, member, pollMs } = record
  return { timer: pollTimer(record), afterMs: pollMs + waitMs, command: { kind: 'poll-expired', group, member } }
}

const sessionTimer = ({ group, member }: Pick<MemberStateRecord, 'group' | 'member'>): string =>
  `session/${group}/${member}`
const pollTimer = ({ group, member }: MemberStateRecord): string => `poll/${group}/${member}`
const rebalanceTimer = ({ group, member }: MemberStateRecord): string => `rebalance/${group}/${member}`
const classicSessionTimer = (group: string, member: string): string => `classic-session/${group}/${member}`
const planTimer = (group: string): string => `plan/${group}`
const refreshTimer = (group: string): string => `refresh/${group}`
const offsetsTimer = (group: string): string => `offsets/${group}`
