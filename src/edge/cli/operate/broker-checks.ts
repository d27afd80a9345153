// Client-side checks of each broker for `naru doctor`: reachability from this host, round-trip time and clock skew. The
// health report covers checks between brokers, such as versions and connectivity.

import type { BrokerListView, HealthReportView } from '../../wire/index.ts'
import { CommandError } from '../output.ts'
import type { ApiClient } from '../api-client.ts'
import type { DoctorCheck } from './host-checks.ts'
import { runKafkaChecks } from './kafka-checks.ts'

const SKEW_MS_MAX = 500
const REQUEST_TIMEOUT_MS = 5_000
/** Number of round trips to time. The first one includes connection setup. */
const ROUND_TRIPS = 3

/** Checks every broker in the cluster. `connectedId` is the ID of the broker that `remote` connects to. */
export async function runBrokerChecks(remote: ApiClient, connectedId: number): Promise<DoctorCheck[]> {
  // If the API key lacks the permission to list brokers, check only the connected broker.
  const { brokers } = await remote.call<BrokerListView>('GET', '/v1/brokers').catch(() => ({ brokers: [] }))
  const others = brokers.filter(({ id }) => id !== connectedId)
  const all = [{ id: connectedId, address: remote.base }, ...others]
  return (
    await Promise.all([
      ...all.map(({ id, address }) => checkBroker(id, () => remote.forBroker(address, REQUEST_TIMEOUT_MS))),
      runKafkaChecks(remote, brokers),
    ])
  ).flat()
}

async function checkBroker(id: number, reach: () => ApiClient): Promise<DoctorCheck[]> {
  const about = { check: `broker ${id}`, want: 'reachable' }
  try {
    const remote = reach()
    const found = `responds in ${(await measureRoundTripMs(remote)).toFixed(1)} ms`
    return [{ state: 'ok', ...about, found, fix: '' }, await clockCheck(id, remote)]
  } catch (error) {
    if (!(error instanceof CommandError)) throw error
    const fix = `clients on this host cannot connect to the broker directly. Check its --advertise URL: ${error.message}`
    return [{ state: 'warn', ...about, found: 'unreachable', fix }]
  }
}

async function measureRoundTripMs(remote: ApiClient): Promise<number> {
  let shortestMs = Infinity
  for (let trip = 0; trip < ROUND_TRIPS; trip++) {
    const beganMs = performance.now()
    await remote.call('GET', '/healthz')
    shortestMs = Math.min(shortestMs, performance.now() - beganMs)
  }
  return shortestMs
}

/**
 * Checks the broker's clock. The broker reads its clock at some point between the request and the response, so only a
 * time outside that interval counts as skew.
 */
async function clockCheck(id: number, remote: ApiClient): Promise<DoctorCheck> {
  const sentMs = Date.now()
  const brokerTimeMs = Date.parse((await remote.call<HealthReportView>('GET', '/v1/health')).now)
  const skewMs = Math.max(sentMs - brokerTimeMs, brokerTimeMs - Date.now())
  const isOff = skewMs > SKEW_MS_MAX
  const found = isOff ? `${(skewMs / 1_000).toFixed(1)} s ${brokerTimeMs < sentMs ? 'behind' : 'ahead'}` : 'in sync'
  return {
    state: isOff ? 'warn' : 'ok',
    check: `clock of broker ${id}`,
    found,
    want: `within ${SKEW_MS_MAX} ms`,
    fix: 'synchronize the clocks of both hosts with NTP (chrony or systemd-timesyncd)',
  }
}
