// The rules that every client history must satisfy. They compare what the applications saw with what the brokers store.

import { ATTEMPTS_MAX, CONCURRENCY, type HistoryEvent, isDoomed, type Role } from './events.ts'

/** One process, from its start to its end. */
export interface ActorHistory {
  readonly role: Role
  readonly id: number
  readonly events: readonly HistoryEvent[]
  /** When the process was killed or crashed. Null if it closed its client. */
  readonly killedAt: number | null
}

export interface History {
  readonly actors: readonly ActorHistory[]
  readonly stored: readonly { partition: number; offset: number; value: number }[]
  readonly dead: readonly number[]
  /** The periods in which a broker was down. */
  readonly outages: readonly { from: number; to: number }[]
}

/** The work that a killed member may repeat while the brokers are available. */
const REPEATED_WORK_MS_MAX = 3_000
/** How long after an outage a member may still be reconnecting. */
const RECONNECT_MS = 5_000

/** Returns a description of each broken rule. */
export function findViolations(history: History): string[] {
  return [...checkProducers(history), ...checkMembers(history), ...checkWorkers(history)]
}

function eventsOf({ actors }: History, role: Role, kind: HistoryEvent['kind']): HistoryEvent[] {
  return actors.flatMap((actor) => (actor.role === role ? actor.events.filter((event) => event.kind === kind) : []))
}

function* checkProducers(history: History): Generator<string> {
  const stored = Map.groupBy(history.stored, ({ value }) => value)
  for (const [value, copies] of stored) if (copies.length > 1) yield `${value} is stored ${copies.length} times`
  for (const { value, partition, offset } of eventsOf(history, 'producer', 'finished')) {
    const record = stored.get(value!)?.[0]
    if (record?.partition !== partition || record?.offset !== offset) yield `${value} is not where send reported it`
  }
  for (const { role, id, events, killedAt } of history.actors) {
    if (role !== 'producer' || killedAt !== null) continue
    const settled = new Set(events.filter(({ kind }) => kind !== 'started').map(({ value }) => value))
    for (const { value } of events) if (!settled.has(value)) yield `producer ${id} closed before it settled ${value}`
  }
}

function* checkMembers(history: History): Generator<string> {
  const finishes = Map.groupBy(eventsOf(history, 'member', 'finished'), ({ value }) => value)
  const starts = Map.groupBy(eventsOf(history, 'member', 'started'), ({ value }) => value)
  for (const records of Map.groupBy(history.stored, ({ partition }) => partition).values()) {
    let previousAt = 0
    for (const { value } of records) {
      if (!finishes.has(value)) yield `the group skipped ${value}`
      if (starts.get(value)?.some(({ at }) => at < previousAt)) yield `the group started ${value} out of order`
      previousAt = Math.min(...(finishes.get(value) ?? [{ at: 0 }]).map(({ at }) => at))
    }
  }
  for (const { role, id, events, killedAt } of history.actors) {
    if (role !== 'member') continue
    // A reported loss explains the repeats of the records that the member had started before it.
    const lostIndex = events.findLastIndex(({ kind }) => kind === 'lost')
    const repeated = events.filter(({ kind, value, at }, index) => {
      const startIndex = events.findLastIndex((one, n) => n < index && one.kind === 'started')
      return kind === 'finished' && startIndex > lostIndex && starts.get(value)!.some((start) => start.at > at + 1)
    })
    if (killedAt === null) {
      for (const { value } of repeated) yield `${value} was repeated, but member ${id} reported no failure`
      continue
    }
    const isInOutage = (at: number): boolean =>
      history.outages.some(({ from, to }) => at >= from - REPEATED_WORK_MS_MAX && at <= to + RECONNECT_MS)
    const workMs = repeated.reduce((sum, { at, workMs }) => sum + (isInOutage(at) ? 0 : workMs!), 0)
    if (workMs > REPEATED_WORK_MS_MAX) yield `${workMs} ms of work were repeated after member ${id} was killed`
  }
}

function* checkWorkers(history: History): Generator<string> {
  const finished = new Set(eventsOf(history, 'worker', 'finished').map(({ value }) => value))
  const starts = Map.groupBy(eventsOf(history, 'worker', 'started'), ({ value }) => value)
  for (const { value } of history.stored) {
    if (isDoomed(value) !== history.dead.includes(value)) yield `${value} is ${isDoomed(value) ? 'not ' : ''}dead`
    if (!isDoomed(value) && !finished.has(value)) yield `the workers skipped ${value}`
    if (starts.get(value)?.some(({ attempt }) => attempt! > ATTEMPTS_MAX)) yield `${value} ran too often`
  }
  const runsAgain = ({ value, attempt, at }: HistoryEvent): boolean =>
    (starts.get(value) ?? []).some((start) => start.at > at && start.attempt! > attempt!)
  for (const event of eventsOf(history, 'worker', 'acknowledged'))
    if (runsAgain(event)) yield `${event.value} ran again after its acknowledgement`
  for (const { role, id, events, killedAt } of history.actors) {
    if (role !== 'worker') continue
    const has = ({ value, attempt }: HistoryEvent, ...kinds: HistoryEvent['kind'][]): boolean =>
      events.some((event) => event.value === value && event.attempt === attempt && kinds.includes(event.kind))
    const unreported = events.filter(
      (event) =>
        (event.kind === 'started' && !has(event, 'acknowledged', 'failed', 'aborted')) ||
        ((event.kind === 'threw' || (event.kind === 'finished' && runsAgain(event))) &&
          !has(event, 'failed', 'aborted')),
    )
    // A kill hides the results of the jobs in progress.
    const values = new Set(unreported.map(({ value }) => value))
    if (values.size > (killedAt === null ? 0 : CONCURRENCY))
      yield `worker ${id} did not report the result of ${[...values]}`
  }
}
