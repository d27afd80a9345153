// The response schemas for time-series statistics and recent log events.

import { z } from '@hono/zod-openapi'

export const StatsSchema = z
  .object({
    stepMs: z.int().describe('Interval between consecutive values, in milliseconds.'),
    brokers: z
      .array(
        z.object({
          broker: z.int().describe('Node id of the broker.'),
          from: z.iso
            .datetime()
            .describe(
              'Time of the first value in each series. If the broker started after the requested start time, the series ' +
                'begin later than requested.',
            ),
          series: z
            .record(z.string(), z.array(z.number().nullable()))
            .describe(
              'Time series by name; each name includes its unit. Values at the same index belong to the same time. ' +
                'Null means that there is no data for that interval.',
            ),
        }),
      )
      .describe('The time series of each broker that responded.'),
    silent: z.array(z.int()).optional().describe('Ids of the live brokers that did not respond.'),
  })
  .openapi('Stats')

export const EVENT_LEVELS = ['info', 'warn', 'error'] as const

export const EventListSchema = z
  .object({
    broker: z.int().describe('Id of the broker that logged the events.'),
    events: z
      .array(
        z.object({
          id: z.string().describe('Id of the log event. Pass it as the `after` parameter to get newer events.'),
          time: z.iso.datetime().describe('Time when the event was logged.'),
          level: z.enum(EVENT_LEVELS).describe('Severity of the event.'),
          event: z.string().describe('Name of the event. See /docs/manual/log-events.'),
          fields: z
            .record(z.string(), z.union([z.string(), z.number(), z.boolean(), z.null()]))
            .describe('Structured details of the event.'),
        }),
      )
      .describe('The log events, oldest first.'),
    after: z.string().describe('Id of the last event returned. Pass it as `after` to get newer events.'),
  })
  .openapi('EventList')

export type StatsView = z.output<typeof StatsSchema>
export type EventListView = z.output<typeof EventListSchema>

/** Builds the API view of one broker's time series, in which NaN marks a missing sample. */
export function brokerSeriesView(
  broker: number,
  range: { readonly fromMs: number; readonly series: Readonly<Record<string, readonly number[]>> },
): StatsView['brokers'][number] {
  const series = Object.entries(range.series).map(([name, values]) => [name, values.map(roundForChart)] as const)
  return { broker, from: new Date(range.fromMs).toISOString(), series: Object.fromEntries(series) }
}

/**
 * Rounds a value to the precision that a chart needs. Returns null for NaN and infinity, which JSON cannot represent.
 */
function roundForChart(value: number): number | null {
  if (!Number.isFinite(value)) return null
  return Math.abs(value) >= 1_000 ? Math.round(value) : Math.round(value * 1_000) / 1_000
}
