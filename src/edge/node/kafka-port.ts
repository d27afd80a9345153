// Opens the ports of the Kafka listener, and derives the addresses that clients are told to use.

import type { Config } from '../config.ts'
import type { TlsCertificateStore } from '../host/index.ts'
import type { KafkaListener, KafkaAddresses } from '../frontends/kafka/index.ts'
import { isLoopback } from '../peer/index.ts'
import { NON_RETRYABLE_STARTUP_ERROR_OPTIONS, StartupError } from './startup-error.ts'

/** Returns null, and loads no code, if the listener is off. */
export async function openKafkaPort(
  { host, kafkaPort: port, kafkaSecondPort, kafkaPlaintext }: Config,
  certificates: TlsCertificateStore | null,
): Promise<KafkaListener | null> {
  if (port === 'off' && kafkaSecondPort !== 'off')
    throw new StartupError('--kafka-second-port requires --kafka-port', NON_RETRYABLE_STARTUP_ERROR_OPTIONS)
  if (port === 'off') return null
  if (certificates === null && !isLoopback(host) && !kafkaPlaintext) {
    throw new StartupError(
      `Kafka clients would send API keys and records to ${host}:${port} unencrypted, and an HTTPS proxy does not ` +
        'protect this port. Set --tls-cert and --tls-key, or --kafka-plaintext on a trusted network.',
      NON_RETRYABLE_STARTUP_ERROR_OPTIONS,
    )
  }
  const { KafkaListener } = await import('../frontends/kafka/index.ts')
  const listener = new KafkaListener({ host, tls: certificates && (() => certificates.serverTls) })
  for (const [field, number, flag] of [
    ['kafkaAddress', port, '--kafka-port'],
    ['kafkaSecondAddress', kafkaSecondPort, '--kafka-second-port'],
  ] as const) {
    try {
      if (number !== 'off') listener.bind(field, number)
    } catch (error) {
      throw new StartupError(`cannot listen on ${host}:${number} (${flag}): ${(error as Error).message}`)
    }
  }
  return listener
}

/** Returns the `host:port` of each port. It has no default if the broker has no URL because it is standalone. */
export function advertisedKafkaAddresses(
  { kafkaAdvertise, kafkaSecondAdvertise, advertise }: Config,
  listener: KafkaListener | null,
  brokerUrl: string = advertise,
): KafkaAddresses {
  const addresses: KafkaAddresses = {}
  for (const [field, port] of listener?.ports ?? []) {
    const given = field === 'kafkaAddress' ? kafkaAdvertise : kafkaSecondAdvertise
    if (given !== '') addresses[field] = given
    else if (brokerUrl !== '') addresses[field] = `${new URL(brokerUrl).hostname}:${port}`
  }
  return addresses
}
