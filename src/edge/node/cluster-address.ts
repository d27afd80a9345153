// Derives the node id and the addresses of a broker from its settings and its host name.

import type { Config } from '../config.ts'
import { StartupError, NON_RETRYABLE_STARTUP_ERROR_OPTIONS } from './startup-error.ts'

const WILDCARD_HOSTS = new Set(['0.0.0.0', '::', '[::]'])

/**
 * Returns the configured node id, or null if the id comes from the data directory. With `--node-id hostname`, host
 * `naru-2` is broker 3, because node ids start at 1.
 */
export function resolveNodeId({ nodeId }: Pick<Config, 'nodeId'>, hostname: string): number | null {
  if (nodeId !== 'hostname') return nodeId === 0 ? null : nodeId
  const ordinal = /-([0-9]{1,6})$/.exec(firstLabel(hostname))
  if (ordinal !== null) return Number(ordinal[1]) + 1
  throw new StartupError(
    '--node-id hostname takes the id from the host name, which must end in a dash and a number, such as ' +
      `naru-2. The host name of this machine is "${hostname}"`,
    NON_RETRYABLE_STARTUP_ERROR_OPTIONS,
  )
}

/** Returns the addresses of `--seeds` or `--join` as URLs. */
export function seedAddresses({ seeds, join, tlsCert }: Pick<Config, 'seeds' | 'join' | 'tlsCert'>): readonly string[] {
  const [flag, entries] = seeds.length > 0 ? ['--seeds', seeds] : ['--join', join]
  const addresses = entries.map((entry) => {
    const seed = entry.trim()
    const url = URL.parse(seed.includes('://') ? seed : `${tlsCert === '' ? 'http' : 'https'}://${seed}`)
    if (url === null || url.origin === 'null')
      throw new StartupError(`${flag}: "${entry}" is not host:port`, NON_RETRYABLE_STARTUP_ERROR_OPTIONS)
    return url.origin
  })
  return [...new Set(addresses)]
}

/**
 * Returns the address at which other brokers reach this one. If this broker listens on all interfaces, the address is
 * the `--seeds` entry that matches its host name and port. Every broker can therefore have the same command line.
 */
export function advertisedAddress(
  config: Pick<Config, 'advertise' | 'host' | 'seeds' | 'join' | 'tlsCert'>,
  listenUrl: string,
  hostname: string,
): string {
  if (config.advertise !== '') return config.advertise
  if (!WILDCARD_HOSTS.has(config.host)) return listenUrl
  const own = (config.seeds.length > 0 ? seedAddresses(config) : []).filter((seed) => {
    const url = new URL(seed)
    return firstLabel(url.hostname) === firstLabel(hostname) && url.port === URL.parse(listenUrl)?.port
  })
  if (own.length === 1) return own[0]
  throw new StartupError(
    `other brokers cannot connect to ${config.host}: pass --advertise with the URL of this broker, or list its host name ` +
      `"${hostname}" in --seeds`,
    NON_RETRYABLE_STARTUP_ERROR_OPTIONS,
  )
}

function firstLabel(hostname: string): string {
  return hostname.split('.')[0].toLowerCase()
}
