// The order of a graceful shutdown. Each step has its own bound, so that none can use up the time of another.
//
// 1. Readiness fails. Behind trusted proxies, the broker keeps serving until their health checks have noticed.
// 2. The broker hands over the controller role and its leaderships, even with a `drainMs` of 0. If it has Kafka
//    clients, it then keeps serving while they connect to the new leaders.
// 3. It takes no new work. Requests, the jobs of WebSocket workers and pushes then have `drainMs` to finish, together.
//    Both notices count towards that time, because operators derive their supervisor's kill timeout from it.
// 4. Their last settlements reach the coordinators.
// 5. The broker leaves the in-sync sets, and syncs and closes its files.
// 6. The requests that were still waiting get their errors, and the remaining connections close.

import type { Broker } from '../../core/broker/index.ts'
import { hasFeature } from '../../core/cluster/metadata/index.ts'
import { yieldToEventLoop } from '../../core/foundation/base/index.ts'
import type { Clock } from '../../core/foundation/ports/index.ts'
import type { CoordinatorRouter } from '../operations/index.ts'

/** HAProxy needs three failed checks, which the manual sets one second apart. */
const PROXY_NOTICE_MS = 4_000
/**
 * librdkafka counts a restarted broker as down until it opens a connection. If it loses its last one before it reaches
 * a new leader, it reports that all brokers are down.
 */
const KAFKA_NOTICE_MS = 1_000
/** The rest of a short `drainMs` is left for the requests that have arrived during a notice. */
const PROXY_NOTICE_SHARE_MAX = 0.8
const KAFKA_NOTICE_SHARE_MAX = 0.5
/** How long the handover waits for pushes if the feature level does not let their results follow their queue. */
const LEGACY_PUSH_WAIT_MS = 2_000
const SETTLEMENT_WAIT_MS = 2_000
const SETTLEMENT_CHECK_INTERVAL_MS = 5

export interface ShutdownParts {
  readonly broker: Broker
  readonly router: CoordinatorRouter
  readonly clock: Clock
  readonly drainMs: number
  readonly hasProxies: boolean
  readonly hasKafkaClients: () => boolean
  /** Ends the requests and connections of clients, waits for at most `drainMs`, and then calls `close`. */
  readonly drainClients: (drainMs: number, close: () => Promise<void>) => Promise<void>
}

export async function shutDown(parts: ShutdownParts): Promise<void> {
  const { broker, clock, hasProxies, hasKafkaClients, drainClients } = parts
  const { push } = broker.queues
  let { drainMs } = parts
  const keepServing = async (wantedMs: number, shareMax: number): Promise<void> => {
    const noticeMs = Math.min(wantedMs, Math.floor(drainMs * shareMax))
    drainMs -= noticeMs
    if (noticeMs > 0) await sleep(clock, noticeMs)
  }
  broker.failReadiness()
  if (hasProxies) await keepServing(PROXY_NOTICE_MS, PROXY_NOTICE_SHARE_MAX)
  if (!broker.isStandalone && !hasFeature(broker.image, 'handover'))
    await push.drain(Math.min(drainMs, LEGACY_PUSH_WAIT_MS))
  await broker.transferLeaderships()
  if (!broker.isStandalone && hasKafkaClients()) await keepServing(KAFKA_NOTICE_MS, KAFKA_NOTICE_SHARE_MAX)
  broker.beginDrain()
  const pushed = push.drain(drainMs)
  await drainClients(drainMs, async () => {
    await pushed
    await awaitSettlements(parts)
    await broker.close()
  })
}

async function awaitSettlements({ broker, router, clock }: ShutdownParts): Promise<void> {
  const deadlineMs = clock.monotonic() + SETTLEMENT_WAIT_MS
  await yieldToEventLoop(clock)
  while (!(router.isIdle && broker.queues.forwarder.isIdle) && clock.monotonic() < deadlineMs)
    await sleep(clock, SETTLEMENT_CHECK_INTERVAL_MS)
}

function sleep(clock: Clock, ms: number): Promise<void> {
  return new Promise((resolve) => void clock.wakeAt(clock.monotonic() + ms, resolve))
}
