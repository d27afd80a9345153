// Models the states that a log may have after a crash. All acknowledged records must be present and in order.
// Unacknowledged records may survive only as a prefix of complete batches. An interrupted truncation is applied either
// completely or not at all. An interrupted trim leaves the old start offset, the new one or, for retention, one in
// between.

import { expect } from 'bun:test'
import { baseOffsetOf } from '../../../../src/core/storage/record/index.ts'
import { SimDeadlockError } from '../../../sim/clock.ts'
import type { LogRig } from './log-rig.ts'

interface AllowedLogState {
  startMin: number
  startMax: number
  /** All offsets below this one were acknowledged. */
  durable: number
  end: number
}

/**
 * Runs the clock until `done` settles. Throws if the disk crashed meanwhile, because the result is then meaningless.
 */
function runOrCrash(rig: LogRig, done: Promise<unknown>): void {
  rig.clock.run(done)
  if (rig.disk.isDead) throw new SimDeadlockError('died in the last call')
}

export class CrashModel {
  readonly values = new Map<number, string>()
  readonly bases = new Set<number>()
  start = 0
  /** Returns the alternative state that is allowed while an operation is in progress. */
  #other: ((rig: LogRig) => AllowedLogState) | null = null

  append(rig: LogRig, ...values: string[]): void {
    const base = baseOffsetOf(rig.append(...values), 0)
    this.bases.add(base)
    values.forEach((value, i) => this.values.set(base + i, value))
  }

  /** Removes the records that the log rejected, starting at offset `from`. */
  refused(from: number): void {
    this.#forgetFrom(from)
  }

  trim(rig: LogRig, offset: number): void {
    this.#other = () => ({ startMin: this.start, startMax: offset, durable: rig.durableEnd, end: this.#end(rig) })
    runOrCrash(rig, rig.log.trim(offset))
    this.#starts(offset)
  }

  maintain(rig: LogRig): void {
    this.#other = () => ({
      startMin: this.start,
      startMax: rig.durableEnd,
      durable: rig.durableEnd,
      end: this.#end(rig),
    })
    runOrCrash(rig, rig.log.maintain())
    this.#starts(rig.log.startOffset)
  }

  truncate(rig: LogRig, offset: number): void {
    let base = offset
    while (base > this.start && base < rig.log.endOffset && !this.bases.has(base)) base--
    this.#other = () => ({ startMin: this.start, startMax: this.start, durable: base, end: base })
    const refusals = rig.refusedFrom.length
    runOrCrash(rig, rig.log.truncateTo(offset))
    const { endOffset } = rig.log
    // Pending appends may have been rejected before the truncation.
    if (rig.refusedFrom.length > refusals) expect(endOffset).toBeLessThanOrEqual(base)
    else expect(endOffset).toBe(base)
    rig.durableEnd = endOffset
    this.#becomes(this.start, endOffset)
  }

  reset(rig: LogRig, offset: number): void {
    this.#other = () => ({ startMin: offset, startMax: offset, durable: offset, end: offset })
    runOrCrash(rig, rig.log.resetTo(offset))
    rig.durableEnd = offset
    this.#becomes(offset, offset)
  }

  /** Checks the recovered log `found` against the states allowed by `dead`, the log at the time of the crash. */
  check(dead: LogRig, found: LogRig): void {
    const end = this.#end(dead)
    const states: AllowedLogState[] = [{ startMin: this.start, startMax: this.start, durable: dead.durableEnd, end }]
    if (this.#other !== null) states.push(this.#other(dead))
    const { log } = found
    expect(log.damage).toBeNull()
    const { values, batches, gaps } = found.readAll()
    expect(gaps).toEqual([])
    // Avoids `expect`, because this loop runs millions of times.
    for (const { base, epoch } of batches) {
      if (log.epochAt(base) !== epoch) throw new Error(`epoch of ${base} is ${log.epochAt(base)}, not ${epoch}`)
    }
    expect(log.latestEpoch).toBeGreaterThanOrEqual(batches.at(-1)?.epoch ?? -1)
    expect(log.appendedAtMax).toBeGreaterThanOrEqual(batches.at(-1)?.appendedAt ?? 0)
    const is = { start: log.startOffset, end: log.endOffset }
    const fits = states.some(
      (state) =>
        is.start >= state.startMin &&
        is.start <= state.startMax &&
        is.end >= Math.min(state.durable, Math.max(state.end, is.start)) &&
        is.end <= Math.max(state.end, is.start),
    )
    if (!fits) throw new Error(`recovered ${JSON.stringify(is)}, allowed ${JSON.stringify(states)}`)
    for (let offset = is.start; offset < is.end; offset++) {
      if (values.get(offset) !== this.values.get(offset)) throw new Error(`another value at ${offset}`)
    }
    expect(values.size).toBe(is.end - is.start)
    expect(log.durableEnd).toBe(is.end)
  }

  /** Adopts the recovered offsets as the model's state, so that the scenario can continue after a crash. */
  adopt(found: LogRig): void {
    this.#becomes(found.log.startOffset, found.log.endOffset)
  }

  /** Checks the recovered log and returns an independent model of it. */
  copyFor(dead: LogRig, found: LogRig): CrashModel {
    this.check(dead, found)
    const copy = new CrashModel()
    for (const [offset, value] of this.values) copy.values.set(offset, value)
    for (const base of this.bases) copy.bases.add(base)
    copy.adopt(found)
    return copy
  }

  /** Returns the offset after the last appended record that may have survived. */
  #end(rig: LogRig): number {
    return Math.max(rig.durableEnd, ...[...this.values.keys()].map((offset) => offset + 1))
  }

  #starts(start: number): void {
    this.#other = null
    this.start = start
  }

  #becomes(start: number, end: number): void {
    this.#other = null
    this.start = start
    this.#forgetFrom(end)
  }

  #forgetFrom(end: number): void {
    for (const offset of this.values.keys()) if (offset >= end) this.values.delete(offset)
    for (const base of this.bases) if (base >= end) this.bases.delete(base)
  }
}
