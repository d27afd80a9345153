// Whether requests need a key, settled at the start: by the metadata where that says it, otherwise by the settings of this broker. A broker
// that other machines reach does not start before somebody has decided.

import type { Broker } from '../../core/broker/index.ts'
import { type AccessMode, ADMIN_PRINCIPAL, ANONYMOUS } from '../../core/cluster/index.ts'
import type { Clock, Events, Meter } from '../../core/ports/index.ts'
import { type KeyParts, Audit, Quotas, readAdminKey, Strangers, Tokens } from '../auth/index.ts'
import type { Config } from '../config.ts'
import { isLoopback } from '../peer/index.ts'
import { NotStarted, UNUSABLE } from './not-started.ts'

/** Null: no key file is given. */
export function adminKeyOf({ adminKeyFile }: Config): KeyParts | null {
  if (adminKeyFile === '') return null
  const read = readAdminKey(adminKeyFile)
  if (read.kind === 'unusable') throw new NotStarted(`--admin-key-file: ${read.why}`, UNUSABLE)
  return read.key
}

/** Null: tokens are good for nothing here. */
export function tokensOf({ jwtFile }: Config): Tokens | null {
  if (jwtFile === '') return null
  try {
    return new Tokens(jwtFile)
  } catch (error) {
    throw new NotStarted(`--jwt-file: ${error instanceof Error ? error.message : String(error)}`, UNUSABLE)
  }
}

/** What is counted of who comes in. */
export function quotasOf(config: Config, clock: Clock) {
  const rates = {
    requestsPerS: config.quotaRequestsPerS,
    produceBytesPerS: config.quotaProduceBytesPerS,
    fetchBytesPerS: config.quotaFetchBytesPerS,
    waiting: config.quotaWaiting,
  }
  const nowMs = (): number => clock.monotonic()
  return { quotas: new Quotas(rates, nowMs), strangers: new Strangers(nowMs) }
}

/** As `GET /v1/limits` tells them. */
export function quotasView(config: Config) {
  const { quotaRequestsPerS, quotaProduceBytesPerS, quotaFetchBytesPerS, quotaWaiting } = config
  return { quotaRequestsPerS, quotaProduceBytesPerS, quotaFetchBytesPerS, quotaWaiting }
}

/** Null: nothing is written down. */
export function auditOf({ auditFile }: Config, clock: Clock, meter: Meter): Audit | null {
  if (auditFile === '') return null
  try {
    return new Audit(auditFile, () => clock.now(), meter)
  } catch (error) {
    throw new NotStarted(`--audit-file: ${error instanceof Error ? error.message : String(error)}`, UNUSABLE)
  }
}

/** Throws `NotStarted`. */
export async function settleAccess(
  broker: Broker,
  config: Config,
  adminKey: KeyParts | null,
  events: Events,
): Promise<void> {
  const { host, access: asked, allowOrigins, join, tlsCert } = config
  const known = broker.image.access.mode
  if (known !== null && asked !== 'auto' && asked !== known) {
    throw new NotStarted(
      `access to this cluster is ${known}, not ${asked}: leave out --access, and PUT /v1/access to change it`,
    )
  }
  const wanted = known ?? wantedOf(broker, config, adminKey)
  const isOpenToOthers = !isLoopback(host) && wanted !== 'required'
  if (isOpenToOthers && wanted === null) {
    throw new NotStarted(
      `--host ${host} lets other machines in: ${howToDecide(config, adminKey)}, or say --access open`,
    )
  }
  if (isOpenToOthers && allowOrigins.includes('*')) {
    throw new NotStarted(
      `--allow-origins * with open access on ${host} lets every web page in: name the pages, or ask for keys`,
    )
  }
  if (known === null && wanted === 'required' && join.length > 0) {
    throw new NotStarted(
      'access to the cluster that it joins is open: leave out --access, and PUT /v1/access to change it',
    )
  }
  if (known === null && wanted !== null) await decide(broker, wanted, adminKey)
  if (isOpenToOthers) {
    events.warn('open-to-everyone', { host, why: 'access is open: who reaches the port may do all' })
  } else if (!isLoopback(host) && tlsCert === '') {
    events.warn('keys-in-clear', { host, why: 'without --tls-cert keys can be read on their way' })
  }
  // Clients of a cluster that is in use have no keys yet, so a key file alone does not shut them out.
  if (wanted === null && adminKey !== null) {
    const why =
      'nobody is asked for a key, in spite of --admin-key-file: PUT /v1/access {"mode":"required"} changes that'
    events.warn('access-still-open', { why })
  }
}

/** Nobody expects that other machines come in without a key where there is a key file, nor shuts out who is there already. */
function howToDecide({ join }: Config, adminKey: KeyParts | null): string {
  if (join.length > 0) {
    return 'the cluster that it joins is open: PUT /v1/access {"mode":"required"} there, so that requests need a key'
  }
  if (adminKey === null) return 'give --admin-key-file, so that requests need a key'
  return 'this cluster was open until now: say --access required, so that requests need a key from now on'
}

/** What a cluster without a decision is to be. Null: as it is, open. */
function wantedOf({ image }: Broker, { access, join }: Config, adminKey: KeyParts | null): AccessMode | null {
  if (access !== 'auto') return access
  // Who joins takes the cluster as it is, and clients of one that is in use have no keys yet.
  return adminKey !== null && join.length === 0 && image.topicCount === 0 ? 'required' : null
}

async function decide({ member }: Broker, mode: AccessMode, adminKey: KeyParts | null): Promise<void> {
  const by = adminKey === null ? ANONYMOUS : ADMIN_PRINCIPAL
  const reply = await member.changeAccess({ kind: 'set-access', by, mode, isFirst: true })
  if (reply.kind === 'access' && reply.mode === mode) return
  if (reply.kind === 'access-refused' && reply.why === 'level-too-low' && mode === 'open') return
  throw new NotStarted(notDecided(reply.kind === 'access-refused' ? reply.why : reply.kind))
}

function notDecided(why: string): string {
  switch (why) {
    case 'would-lock-out':
      return '--access required needs --admin-key-file: nobody could make the first key'
    case 'level-too-low':
      return '--access required needs feature level 3: start without it, run naru cluster upgrade, and start again'
    default:
      return `access could not be settled with the cluster (${why}): start again`
  }
}
