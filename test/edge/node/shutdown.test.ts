import { expect, test } from 'bun:test'
import { shutDown } from '../../../src/edge/node/shutdown.ts'
import { SimClock } from '../../sim/clock.ts'

const DEFAULTS = {
  drainMs: 10_000,
  hasProxies: false,
  hasKafkaClients: () => false,
  isStandalone: false,
  featureLevel: 12,
  pushMs: 0,
  callMs: 0,
  settlementMs: 0,
}

/** Returns each step of a shutdown with its time. */
function listSteps(changes: Partial<typeof DEFAULTS> = {}): string[] {
  const { isStandalone, featureLevel, pushMs, callMs, settlementMs, ...settings } = { ...DEFAULTS, ...changes }
  const clock = new SimClock()
  const steps: string[] = []
  const step = (name: string) => async () => void steps.push(`${name} ${Math.round(clock.monotonic())}`)
  const idleAfter = (ms: number) => ({
    get isIdle() {
      return clock.monotonic() >= ms
    },
  })
  const drain = (ms: number) =>
    new Promise<void>((resolve) => clock.wakeAt(Math.min(pushMs, clock.monotonic() + ms), resolve))
  const broker = {
    isStandalone,
    image: { featureLevel },
    queues: { push: { drain }, forwarder: idleAfter(settlementMs) },
    failReadiness: step('unready'),
    transferLeaderships: step('handover'),
    beginDrain: step('drain'),
    close: step('close'),
  }
  const drainClients = (_: number, close: () => Promise<void>) => step('clients')().then(close)
  clock.run(shutDown({ broker, router: idleAfter(callMs), clock, drainClients, ...settings } as never))
  return steps
}

test.each([
  ['an idle broker waits for nothing', {}, 0, 0],
  ['proxies get four seconds to notice', { hasProxies: true }, 4_000, 4_000],
  ['proxies get only a part of a short drain time', { hasProxies: true, drainMs: 1_000 }, 800, 800],
  ['the notice counts towards the drain time', { hasProxies: true, pushMs: 60_000 }, 4_000, 10_000],
  ['pushes finish after the handover', { pushMs: 6_000 }, 0, 6_000],
  ['pushes get no more than the drain time', { pushMs: 60_000 }, 0, 10_000],
  ['pushes delay the handover in an older cluster', { pushMs: 6_000, featureLevel: 11 }, 2_000, 6_000],
  [
    'pushes do not delay the drain of a standalone broker',
    { pushMs: 900, featureLevel: 11, isStandalone: true },
    0,
    900,
  ],
  ['calls to coordinators finish', { callMs: 500 }, 0, 500],
  ['forwarded settlements finish', { settlementMs: 500 }, 0, 500],
  ['settlements get no more than two seconds', { settlementMs: 60_000 }, 0, 2_000],
])('in a shutdown, %s', (_, changes, handoverMs, closeMs) => {
  const together = ['handover', 'drain', 'clients'].map((name) => `${name} ${handoverMs}`)
  expect(listSteps(changes)).toEqual(['unready 0', ...together, `close ${closeMs}`])
})

test.each([
  ['get a second to reach the new leaders', {}, 0, 1_000, 1_000],
  ['do not extend the drain time', { hasProxies: true, pushMs: 60_000 }, 4_000, 5_000, 10_000],
  ['get half of what is left of a short drain time', { hasProxies: true, drainMs: 1_000 }, 800, 900, 900],
  ['do not delay a broker without a drain time', { drainMs: 0 }, 0, 0, 0],
  ['do not delay a standalone broker', { isStandalone: true }, 0, 0, 0],
])('in a shutdown, Kafka clients %s', (_, changes, handoverMs, drainAtMs, closeMs) => {
  expect(listSteps({ ...changes, hasKafkaClients: () => true })).toEqual([
    'unready 0',
    `handover ${handoverMs}`,
    `drain ${drainAtMs}`,
    `clients ${drainAtMs}`,
    `close ${closeMs}`,
  ])
})
