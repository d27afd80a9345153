// The time between a backup point and its restore, which does not count toward the age of the restored records.

export interface AgePause {
  /** The time of the restore. */
  readonly until: number
  readonly ms: number
}

/** Returns the age by the clock from which records have outlived `limitMs`. A negative limit stands for none. */
export function ageLimitMs(limitMs: number, nowMs: number, pause: AgePause | undefined): number {
  return pause !== undefined && limitMs >= 0 && nowMs - limitMs < pause.until ? limitMs + pause.ms : limitMs
}
