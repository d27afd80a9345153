// Opens the port of the Kafka listener, and derives the address that clients are told to use.

import type { Config } from '../config.ts'
import type { TlsCertificateStore } from '../host/index.ts'
import type { KafkaListener } from '../frontends/kafka/index.ts'
import { isLoopback } from '../peer/index.ts'
import { NON_RETRYABLE_STARTUP_ERROR_OPTIONS, StartupError } from './startup-error.ts'

/** Returns null, and loads no code, if the listener is off. */
export async function openKafkaPort(
  { host, kafkaPort: port, kafkaPlaintext }: Config,
  certificates: TlsCertificateStore | null,
): Promise<KafkaListener | null> {
  if (port === 'off') return null
  if (certificates === null && !isLoopback(host) && !kafkaPlaintext) {
    throw new StartupError(
      `Kafka clients would send API keys and records to ${host}:${port} unencrypted, and an HTTPS proxy does not ` +
        'protect this port. Set --tls-cert and --tls-key, or --kafka-plaintext on a trusted network.',
      NON_RETRYABLE_STARTUP_ERROR_OPTIONS,
    )
  }
  const { KafkaListener } = await import('../frontends/kafka/index.ts')
  try {
    return new KafkaListener({ host, port, tls: certificates && (() => certificates.serverTls) })
  } catch (error) {
    throw new StartupError(`cannot listen on ${host}:${port} (--kafka-port): ${(error as Error).message}`)
  }
}

/** Returns the advertised `host:port`, or null if the broker has no URL because it is standalone. */
export function advertisedKafkaAddress(
  { kafkaAdvertise, advertise }: Config,
  port: number,
  brokerUrl: string = advertise,
): string | null {
  if (kafkaAdvertise !== '') return kafkaAdvertise
  return brokerUrl === '' ? null : `${new URL(brokerUrl).hostname}:${port}`
}
