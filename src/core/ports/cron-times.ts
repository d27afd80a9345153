// When cron expressions are due, by the calendars of time zones.

export interface CronTimes {
  /** The first time behind `afterMs`, in milliseconds since 1970; null: never. The expression has no fault. */
  next(expression: string, timeZone: string, afterMs: number): number | null
  /** What is wrong with an expression or its zone; null: nothing. */
  faultOf(expression: string, timeZone: string): { readonly of: 'cron' | 'timeZone'; readonly message: string } | null
}

/** For a broker that is given no calendar: it takes no expression. */
export const NO_CRON_TIMES: CronTimes = {
  next: () => null,
  faultOf: () => ({ of: 'cron', message: 'this broker does not support cron expressions' }),
}
