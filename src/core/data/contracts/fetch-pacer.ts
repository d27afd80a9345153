// Spreads the steps of many fetches over the ticks of the event loop, in the order of their arrival.

import type { Clock } from '../../foundation/ports/index.ts'

/** A step costs one unit for each partition that its fetch reads, plus `STEP_COST` units for the request or response. */
const BUDGET_PER_TICK = 512
const STEP_COST = 15

export class FetchPacer {
  readonly #clock: Clock
  /** A tick is scheduled if and only if a step is queued. */
  readonly #steps: { readonly partitions: number; readonly run: () => void }[] = []

  constructor(clock: Clock) {
    this.#clock = clock
  }

  add(partitions: number, run: () => void): void {
    if (this.#steps.push({ partitions, run }) === 1) this.#clock.yieldToEventLoop(this.#runSome)
  }

  readonly #runSome = (): void => {
    let count = 0
    for (let cost = 0; count < this.#steps.length; count++) {
      cost += STEP_COST + this.#steps[count].partitions
      if (cost > BUDGET_PER_TICK && count > 0) break
    }
    const due = this.#steps.splice(0, count)
    if (this.#steps.length > 0) this.#clock.yieldToEventLoop(this.#runSome)
    for (const { run } of due) run()
  }
}
