// What the operator may replace while the broker runs: on SIGHUP everything is looked at again, and certificates by themselves too, since
// the tools that renew them rarely say so.

import type { Events } from '../../core/ports/index.ts'
import { type Gate, type KeyParts, readAdminKey, type Tokens } from '../auth/index.ts'
import type { Config } from '../config.ts'
import { Certificates } from '../host/index.ts'
import type { HttpServer } from '../server/index.ts'
import type { ClusterSecrets } from '../peer/index.ts'
import { NotStarted, UNUSABLE } from './not-started.ts'

const LOOK_MS = 60_000

/** Null: this broker serves no TLS. Throws `NotStarted`. */
export function certificatesOf({ tlsCert, tlsKey, tlsClientCa }: Config): Certificates | null {
  if (tlsCert === '') return null
  try {
    return new Certificates({ certPath: tlsCert, keyPath: tlsKey, clientCaPath: tlsClientCa })
  } catch (error) {
    throw new NotStarted(`TLS: ${error instanceof Error ? error.message : String(error)}`, UNUSABLE)
  }
}

/** Returns what looks at the certificates once more. On any fault what was served before is served on. */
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

/** Returns what looks at the file of issuers once more. */
export function trustRenewal(tokens: Tokens, gate: Pick<Gate, 'trustChanged'>, events: Events): () => void {
  return fileRenewal('issuers', events, () => {
    const isOther = tokens.renew()
    if (isOther) gate.trustChanged()
    return isOther
  })
}

/** Returns what looks at the file with the administrator's key once more. */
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

/** Returns what looks at the file of the cluster's secret once more. Lanes that stand go on. */
export function secretRenewal(secrets: ClusterSecrets, events: Events): () => void {
  return fileRenewal('cluster-secret', events, () => secrets.renew())
}

/** A file that cannot be read changes nothing. */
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
 * They are called now and then, and on SIGHUP. On a terminal that signal means that the terminal is gone, and ends the process. Returns
 * what ends this.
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
