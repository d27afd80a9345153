// Reloads the files that an operator can replace while the broker runs: TLS certificates, JWT issuers, the admin key
// and the cluster secret. They are checked on SIGHUP and also periodically, because renewal tools rarely send a signal.

import type { Events } from '../../core/ports/index.ts'
import { type Gate, type KeyParts, readAdminKey, type Tokens } from '../auth/index.ts'
import type { Config } from '../config.ts'
import { Certificates } from '../host/index.ts'
import type { HttpServer } from '../server/index.ts'
import type { ClusterSecrets } from '../peer/index.ts'
import { NotStarted, UNUSABLE } from './not-started.ts'

const LOOK_MS = 60_000

/** Loads the TLS certificates. Returns null if TLS is not configured. Throws `StartupError` if they are unusable. */
export function certificatesOf({ tlsCert, tlsKey, tlsClientCa }: Config): Certificates | null {
  if (tlsCert === '') return null
  try {
    return new Certificates({ certPath: tlsCert, keyPath: tlsKey, clientCaPath: tlsClientCa })
  } catch (error) {
    throw new NotStarted(`TLS: ${error instanceof Error ? error.message : String(error)}`, UNUSABLE)
  }
}

/**
 * Returns a function that reloads the TLS certificates. If a reload fails, the server keeps using the previous ones.
 */
export function certificateRenewal(
  certificates: Certificates,
  server: Pick<HttpServer, 'renewTls'>,
  events: Events,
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

/** Returns a function that reloads the file of trusted JWT issuers. */
export function trustRenewal(tokens: Tokens, gate: Pick<Gate, 'trustChanged'>, events: Events): () => void {
  return fileRenewal('issuers', events, () => {
    const isOther = tokens.renew()
    if (isOther) gate.trustChanged()
    return isOther
  })
}

/** Returns a function that reloads the admin key file. */
export function adminKeyRenewal(
  path: string,
  key: KeyParts,
  gate: Pick<Gate, 'replaceAdminKey'>,
  events: Events,
): () => void {
  let { hash } = key
  return fileRenewal('admin-key', events, () => {
    const read = readAdminKey(path)
    if (read.kind === 'unusable') throw new Error(read.why)
    const isOther = read.key.hash !== hash
    hash = read.key.hash
    if (isOther) gate.replaceAdminKey(read.key)
    return isOther
  })
}

/** Returns a function that reloads the cluster secret file. Established peer connections stay open. */
export function secretRenewal(secrets: ClusterSecrets, events: Events): () => void {
  return fileRenewal('cluster-secret', events, () => secrets.renew())
}

/** Wraps a reload function with logging. If the file cannot be read, the previous contents stay in effect. */
function fileRenewal(
  what: 'issuers' | 'admin-key' | 'cluster-secret',
  events: Events,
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
 * Calls each function periodically and on SIGHUP, and returns a function that stops the calls. On a terminal, SIGHUP
 * means that the terminal has closed, so it still terminates the process.
 */
export function onRenewal(renewals: readonly (() => void)[]): () => void {
  const look = (): void => renewals.forEach((renew) => renew())
  const timer = setInterval(look, LOOK_MS)
  timer.unref()
  if (!process.stderr.isTTY) process.on('SIGHUP', look)
  return () => {
    clearInterval(timer)
    process.off('SIGHUP', look)
  }
}
