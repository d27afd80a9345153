// Evaluates cron expressions in a given time zone.

export interface CronEvaluator {
  /**
   * Returns the first occurrence after `afterMs` in Unix milliseconds, or null if there is none. The expression must be
   * valid.
   */
  next(expression: string, timeZone: string, afterMs: number): number | null
  /** Validates an expression and its time zone. Returns the error, or null if both are valid. */
  validate(expression: string, timeZone: string): { readonly of: 'cron' | 'timeZone'; readonly message: string } | null
}

/** An evaluator that rejects every expression, for brokers without cron support. */
export const NO_CRON_EVALUATOR: CronEvaluator = {
  next: () => null,
  validate: () => ({ of: 'cron', message: 'this broker does not support cron expressions' }),
}
