// Network faults between one broker and either one peer or all of its peers.

import type { SeededRandom } from '../soak/seeded-random.ts'
import type { Fault } from './faults.ts'
import type { Stage } from './stage.ts'
import { CLEAR } from './wires.ts'

type Strike = (stage: Stage, one: number, other: number, random: SeededRandom) => string

/**
 * Upper bounds for the duration of a fault. With the shorter bound, the fault ends before any broker is considered
 * dead.
 */
const FOR_MS_MAX = [1_500, 6_000]
const HELD = { ...CLEAR, isHeld: true }

const KINDS: Readonly<Record<string, Strike>> = {
  /** Closes existing connections and rejects new ones. */
  cut: ({ wires }, one, other) => {
    wires.cut(one, other)
    return ''
  },
  /** Blocks traffic in both directions without closing the connections. */
  silent: ({ wires }, one, other) => {
    wires.set(one, other, HELD)
    wires.set(other, one, HELD)
    return ''
  },
  'one-way': ({ wires }, one, other, random) => {
    const isHeard = random.chance(0.5)
    if (isHeard) wires.set(other, one, HELD)
    else wires.set(one, other, HELD)
    return isHeard ? ', hears nothing' : ', is not heard'
  },
  'half-open': ({ wires }, one, other) => {
    wires.halve(one, other)
    return ''
  },
  slow: ({ wires }, one, other, random) => {
    const bytesPerMs = random.between(1, 200)
    wires.set(one, other, { ...CLEAR, bytesPerMs })
    wires.set(other, one, { ...CLEAR, bytesPerMs })
    return `, ${bytesPerMs} KB/s`
  },
  delayed: ({ wires }, one, other, random) => {
    const delayMs = random.between(5, 1_500)
    wires.set(one, other, { ...CLEAR, delayMs })
    wires.set(other, one, { ...CLEAR, delayMs })
    return `, ${delayMs} ms late`
  },
}

export const networkFaults: readonly Fault[] = Object.entries(KINDS).map(([kind, befall]) => ({
  kind: `network-${kind}`,
  weight: 4,
  async strike(stage, id, random) {
    const others = stage.ids.filter((other) => other !== id)
    const from = random.chance(0.5) ? others : [random.pick(others)]
    const forMs = random.between(200, random.pick(FOR_MS_MAX))
    const about = from.map((other) => befall(stage, id, other, random))
    await Bun.sleep(forMs)
    stage.wires.clear()
    return `from ${from.join()}${about[0]}, ${forMs} ms`
  },
}))
