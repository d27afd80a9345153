// What the process around the app knows, as the routes for operators ask it. The composition root hands it over.

import type { Health } from '../../core/health/index.ts'
import type { SettingsView } from '../wire/index.ts'

export interface Monitor {
  readonly health: Health
  readonly stats: StatsSource
  readonly events: EventSource
  readonly settings: Omit<SettingsView, 'broker'>
}

/** Numbers over time. NaN: not known. */
export interface StatsSource {
  since(ask: {
    /** Null: of the broker. */
    readonly of: { readonly kind: 'topic' | 'group'; readonly name: string } | null
    readonly sinceMs: number
  }): {
    readonly fromMs: number
    readonly stepMs: number
    readonly series: Readonly<Record<string, readonly number[]>>
  }
}

/** The last lines of the log. */
export interface EventSource {
  after(id: string): Iterable<{
    readonly id: string
    readonly atMs: number
    readonly level: 'info' | 'warn' | 'error'
    readonly event: string
    readonly fields: Readonly<Record<string, string | number | boolean | null>>
  }>
}
