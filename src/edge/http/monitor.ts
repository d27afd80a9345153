// Process-level state that the operator routes expose: health, statistics, log events and settings. The composition
// root supplies it.

import type { HealthMonitor } from '../../core/health/index.ts'
import type { SettingsView } from '../wire/index.ts'

export interface ProcessMonitor {
  readonly health: HealthMonitor
  readonly stats: StatsSource
  readonly events: RecentEventSource
  readonly settings: Omit<SettingsView, 'broker'>
}

/** Provides time series of statistics. NaN marks a missing sample. */
export interface StatsSource {
  since(query: {
    /** The resource to report on, or null for the broker. A queue's name is `<topic id>/<queue>`. */
    readonly of: { readonly kind: 'topic' | 'group' | 'queue'; readonly name: string } | null
    readonly sinceMs: number
  }): {
    readonly fromMs: number
    readonly stepMs: number
    readonly series: Readonly<Record<string, readonly number[]>>
  }
}

/** Provides the most recent log events. */
export interface RecentEventSource {
  after(
    id: string,
    isTimelineOnly?: boolean,
  ): Iterable<{
    readonly id: string
    readonly atMs: number
    readonly level: 'info' | 'warn' | 'error'
    readonly event: string
    readonly fields: Readonly<Record<string, string | number | boolean | null>>
  }>
}
