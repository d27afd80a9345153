// Checks for `naru doctor` that the addresses which the brokers give to Kafka clients can be reached from this host.

import { connect } from 'node:net'
import type { BrokerListView, SettingsView } from '../../wire/index.ts'
import type { ApiClient } from '../api-client.ts'
import type { DoctorCheck } from './host-checks.ts'

const CONNECT_TIMEOUT_MS = 5_000

export async function runKafkaChecks(remote: ApiClient, brokers: BrokerListView['brokers']): Promise<DoctorCheck[]> {
  const checks = brokers.map(async ({ id, address, kafkaAddress }): Promise<DoctorCheck[]> => {
    const about = { check: `Kafka address of broker ${id}`, want: 'reachable' }
    const advertised = address === '' ? await standaloneAddress(remote) : kafkaAddress
    if (advertised === undefined) return []
    const isShared = brokers.some((other) => other.id !== id && other.kafkaAddress === advertised)
    const fault = isShared ? 'is also that of another broker' : await whyUnreachable(advertised)
    if (fault === null) return [{ state: 'ok', ...about, found: advertised, fix: '' }]
    const fix =
      'Kafka clients switch to this address after their first request. Set --kafka-advertise to a host and port that ' +
      'lead to this broker alone, and open that port'
    return [{ state: 'warn', ...about, found: `${advertised} ${fault}`, fix }]
  })
  return (await Promise.all(checks)).flat()
}

/** A standalone broker registers no address, so it follows from its settings. */
async function standaloneAddress(remote: ApiClient): Promise<string | undefined> {
  const { settings } = await remote.call<SettingsView>('GET', '/v1/settings').catch(() => ({ settings: [] }))
  const {
    kafkaPort = 'off',
    kafkaAdvertise,
    advertise,
  } = Object.fromEntries(settings.map(({ name, value }) => [name, value]))
  if (kafkaPort === 'off') return undefined
  return (
    kafkaAdvertise || (kafkaPort === '0' ? undefined : `${new URL(advertise || remote.base).hostname}:${kafkaPort}`)
  )
}

function whyUnreachable(address: string): Promise<string | null> {
  const { hostname, port } = new URL(`kafka://${address}`)
  const socket = connect({
    host: hostname.replace(/^\[(.*)\]$/, '$1'),
    port: Number(port),
    timeout: CONNECT_TIMEOUT_MS,
  })
  return new Promise<string | null>((resolve) => {
    socket.on('connect', () => resolve(null))
    socket.on('timeout', () => resolve('does not respond'))
    socket.on('error', ({ code }: NodeJS.ErrnoException) => resolve(`is unreachable (${code})`))
  }).finally(() => socket.destroy())
}
