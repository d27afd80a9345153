// Network faults between one broker and either one peer or all of its peers.

import type { SeededRandom } from '../soak/seeded-random.ts'
import type { ChaosFault } from './faults.ts'
import type { ChaosCluster } from './chaos-cluster.ts'
import { HEALTHY_LINK } from './network-proxy.ts'

type NetworkFaultInjector = (stage: ChaosCluster, one: number, other: number, random: SeededRandom) => string

/**
 * Upper bounds for the duration of a fault. With the shorter bound, the fault ends before any broker is considered
 * dead.
 */
const DURATION_MS_MAX_CHOICES = [1_500, 6_000]
const BLOCKED_LINK = { ...HEALTHY_LINK, isHeld: true }

const INJECTORS_BY_KIND: Readonly<Record<string, NetworkFaultInjector>> = {
  /** Closes existing connections and rejects new ones. */
  cut: ({ wires }, one, other) => {
    wires.cut(one, other)
    return ''
  },
  /** Blocks traffic in both directions without closing the connections. */
  silent: ({ wires }, one, other) => {
    wires.set(one, other, BLOCKED_LINK)
    wires.set(other, one, BLOCKED_LINK)
    return ''
  },
  'one-way': ({ wires }, one, other, random) => {
    const isHeard = random.chance(0.5)
    if (isHeard) wires.set(other, one, BLOCKED_LINK)
    else wires.set(one, other, BLOCKED_LINK)
    return isHeard ? ', inbound traffic dropped' : ', outbound traffic dropped'
  },
  'half-open': ({ wires }, one, other) => {
    wires.halve(one, other)
    return ''
  },
  slow: ({ wires }, one, other, random) => {
    const bytesPerMs = random.between(1, 200)
    wires.set(one, other, { ...HEALTHY_LINK, bytesPerMs })
    wires.set(other, one, { ...HEALTHY_LINK, bytesPerMs })
    return `, ${bytesPerMs} KB/s`
  },
  delayed: ({ wires }, one, other, random) => {
    const delayMs = random.between(5, 1_500)
    wires.set(one, other, { ...HEALTHY_LINK, delayMs })
    wires.set(other, one, { ...HEALTHY_LINK, delayMs })
    return `, delayed by ${delayMs} ms`
  },
}

export const networkFaults: readonly ChaosFault[] = Object.entries(INJECTORS_BY_KIND).map(([kind, befall]) => ({
  kind: `network-${kind}`,
  weight: 4,
  async strike(stage, id, random) {
    const others = stage.ids.filter((other) => other !== id)
    const from = random.chance(0.5) ? others : [random.pick(others)]
    const forMs = random.between(200, random.pick(DURATION_MS_MAX_CHOICES))
    const about = from.map((other) => befall(stage, id, other, random))
    await Bun.sleep(forMs)
    stage.wires.clear()
    return `from ${from.join()}${about[0]}, ${forMs} ms`
  },
}))
