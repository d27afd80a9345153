// The broker's log of operational events. Each event is counted by level for alerting, written to the log output, and
// retained in a ring buffer for operators who cannot read the broker's standard error.

import {
  type Counter,
  type EventFields,
  type EventLevel,
  type EventLogger,
  type EventSink,
  createEventLogger,
  type Meter,
  TIMELINE_EVENTS,
} from '../../core/foundation/ports/index.ts'

export interface RetainedLogEvent {
  /** Has the form `<process start time in base 36>-<sequence number>`. */
  readonly id: string
  readonly atMs: number
  readonly level: EventLevel
  readonly event: string
  readonly fields: EventFields
}

const RETAINED_EVENTS_MAX = 1_000
/** Maximum length of a string field in a retained event. Longer values, such as stack traces, are truncated. */
const FIELD_CHARS_MAX = 1_000

export class EventLog {
  /** The logger that other components use to emit events. */
  readonly events: EventLogger
  readonly #retained: RetainedLogEvent[] = []
  /** The events of the cluster timeline are also retained here, so that a flood of others does not displace them. */
  readonly #timeline: RetainedLogEvent[] = []
  readonly #processId = Date.now().toString(36)
  #count = 0

  constructor(meter: Meter, write: EventSink) {
    const lines = (level: EventLevel): Counter => meter.counter('naru_log_events_total', { level })
    const counts = { info: lines('info'), warn: lines('warn'), error: lines('error') }
    this.events = createEventLogger((level, event, fields) => {
      counts[level].add(1)
      this.#retain(level, event, fields)
      write(level, event, fields)
    })
  }

  #retain(level: EventLevel, event: string, fields: EventFields): void {
    const short = Object.entries(fields).map(([name, value]) => {
      return [name, typeof value === 'string' ? value.slice(0, FIELD_CHARS_MAX) : value] as const
    })
    const retained = {
      id: `${this.#processId}-${this.#count}`,
      atMs: Date.now(),
      level,
      event,
      fields: Object.fromEntries(short),
    }
    this.#retained[this.#count++ % RETAINED_EVENTS_MAX] = retained
    if (event in TIMELINE_EVENTS && this.#timeline.push(retained) > RETAINED_EVENTS_MAX) this.#timeline.shift()
  }

  /**
   * Yields the retained events after `id`, oldest first. Yields all of them if `id` is empty or belongs to an earlier
   * process.
   */
  *after(id: string, isTimelineOnly = false): Iterable<RetainedLogEvent> {
    const [began, number] = id.split('-')
    const first = began === this.#processId ? Number(number) + 1 : 0
    if (isTimelineOnly) return yield* this.#timeline.filter((one) => Number(one.id.split('-')[1]) >= first)
    for (let next = Math.max(first, this.#count - RETAINED_EVENTS_MAX); next < this.#count; next++) {
      yield this.#retained[next % RETAINED_EVENTS_MAX]
    }
  }
}
