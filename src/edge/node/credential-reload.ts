// Reloads the files that an operator can replace while the broker runs: TLS certificates, JWT issuers, the admin key
// and the cluster secret. They are checked on SIGHUP and also periodically, because renewal tools rarely send a signal.

import type { EventLogger } from '../../core/foundation/ports/index.ts'
import { type RequestAuthenticator, type ParsedApiKey, readAdminKey, type JwtVerifier } from '../auth/index.ts'
import type { Config } from '../config.ts'
import { TlsCertificateStore } from '../host/index.ts'
import type { HttpServer } from '../server/index.ts'
import type { ClusterSecrets } from '../peer/index.ts'
import { StartupError, NON_RETRYABLE_STARTUP_ERROR_OPTIONS } from './startup-error.ts'

const RELOAD_INTERVAL_MS = 60_000

/** Loads the TLS certificates. Returns null if TLS is not configured. Throws `StartupError` if they are unusable. */
export function loadCertificates({ tlsCert, tlsKey, tlsCa, tlsClientCa }: Config): TlsCertificateStore | null {
  if (tlsCert === '') return null
  try {
    const store = new TlsCertificateStore({
      certPath: tlsCert,
      keyPath: tlsKey,
      caPath: tlsCa,
      clientCaPath: tlsClientCa,
    })
    // With `--tls-ca`, other brokers verify this certificate. The broker therefore cannot work if the certificate has
    // expired or is not valid yet.
    const why = tlsCa === '' ? null : store.checkValidity(Date.now())
    if (why !== null) throw new Error(why)
    return store
  } catch (error) {
    throw new StartupError(
      `TLS: ${error instanceof Error ? error.message : String(error)}`,
      NON_RETRYABLE_STARTUP_ERROR_OPTIONS,
    )
  }
}

/**
 * Returns a function that reloads the TLS certificates. If a reload fails, the server keeps using the previous ones.
 */
export function createCertificateReloader(
  certificates: TlsCertificateStore,
  server: Pick<HttpServer, 'renewTls'>,
  events: EventLogger,
): () => void {
  let isDue = false
  return () => {
    const renewal = certificates.renew(Date.now())
    if (renewal.kind === 'unusable') return events.error('tls-not-reloaded', { why: renewal.why })
    isDue ||= renewal.kind === 'changed'
    if (!isDue) return
    try {
      server.renewTls()
      isDue = false
      events.info('tls-reloaded', { notAfter: new Date(certificates.notAfterMs).toISOString() })
    } catch (error) {
      events.error('tls-not-reloaded', { why: String(error) })
    }
  }
}

/** Returns a function that reloads the trusted JWT issuers and their keys. */
export function createJwtIssuerReloader(
  tokens: JwtVerifier,
  gate: Pick<RequestAuthenticator, 'trustChanged'>,
  events: EventLogger,
): () => void {
  return createFileReloader('issuers', events, () => {
    tokens.refreshKeys(Date.now())
    const hasChanged = tokens.renew()
    if (hasChanged) gate.trustChanged()
    return hasChanged
  })
}

/** Returns a function that reloads the admin key file. */
export function createAdminKeyReloader(
  path: string,
  key: ParsedApiKey,
  gate: Pick<RequestAuthenticator, 'replaceAdminKey'>,
  events: EventLogger,
): () => void {
  let { hash } = key
  return createFileReloader('admin-key', events, () => {
    const read = readAdminKey(path)
    if (read.kind === 'unusable') throw new Error(read.why)
    const hasChanged = read.key.hash !== hash
    hash = read.key.hash
    if (hasChanged) gate.replaceAdminKey(read.key)
    return hasChanged
  })
}

/** Returns a function that reloads the cluster secret file. Established peer connections stay open. */
export function createClusterSecretReloader(secrets: ClusterSecrets, events: EventLogger): () => void {
  return createFileReloader('cluster-secret', events, () => secrets.reload())
}

/** Wraps a reload function with logging. If the file cannot be read, the previous contents stay in effect. */
function createFileReloader(
  what: 'issuers' | 'admin-key' | 'cluster-secret',
  events: EventLogger,
  renew: () => boolean,
): () => void {
  return () => {
    try {
      if (renew()) events.info(`${what}-reloaded`)
    } catch (error) {
      events.error(`${what}-not-reloaded`, { why: error instanceof Error ? error.message : String(error) })
    }
  }
}

/**
 * Calls reload functions periodically and on SIGHUP. On a terminal, SIGHUP means that the terminal has closed, so it
 * still terminates the process.
 */
export class CredentialReloadScheduler {
  readonly #reloads: (() => void)[] = []
  readonly #timer: Timer
  #hasRun = false

  constructor() {
    const reloadAll = (): void => {
      this.#hasRun = true
      for (const reload of this.#reloads) reload()
    }
    this.#timer = setInterval(reloadAll, RELOAD_INTERVAL_MS).unref()
    if (!process.stderr.isTTY) process.on('SIGHUP', reloadAll)
  }

  /** Adds reload functions. Also calls them immediately if a reload has already run during the broker's startup. */
  add(...reloads: (() => void)[]): void {
    this.#reloads.push(...reloads)
    if (this.#hasRun) for (const reload of reloads) reload()
  }

  /** Stops the reloads. SIGHUP is ignored afterwards, so that it cannot interrupt the shutdown. */
  stop(): void {
    clearInterval(this.#timer)
    this.#reloads.length = 0
  }
}
