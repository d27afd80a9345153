// Decides, before the broker starts, which cluster its data folder belongs to and how it reaches the other brokers.
//
// With --join an empty folder asks the given addresses until one names its cluster, and belongs to that cluster from then on. Without
// --join an empty folder forms a new cluster. A used folder stays with its cluster, and brokers of another cluster refuse it.

import type { BrokerCluster } from '../../core/control/index.ts'
import type { Disk, Events, Meter } from '../../core/ports/index.ts'
import { DataFolder } from '../../core/volume/index.ts'
import { Marks } from '../auth/index.ts'
import type { Config } from '../config.ts'
import { bootId, hostClock, hostCodec, hostRandom } from '../host/index.ts'
import {
  AddressBook,
  ClusterSecrets,
  type DialWorld,
  introduce,
  isFinal,
  isSafeAddress,
  isUndecided,
  needsMend,
  nonceOf,
  type PeerIdentity,
  PeerTransport,
  type PeerTransportOptions,
  RequestLane,
} from '../peer/index.ts'
import { NotStarted, UNUSABLE } from './not-started.ts'

export interface ClusterLink {
  readonly cluster: BrokerCluster
  readonly transport: PeerTransport
  /** By which it knows what other brokers pass on. */
  readonly marks: Marks
  /** Of clients, where other brokers answer them and HTTP is not safe. */
  readonly requests: RequestLane
  readonly secrets: ClusterSecrets
}

const ASK_AGAIN_MS = 500
/** Different reasons for waiting that are told: a stranger at a seed address makes up as many as it likes. */
const TOLD_MAX = 64
const EVERYWHERE = new Set(['0.0.0.0', '::', '[::]'])

/**
 * Returns null for a broker without a cluster secret. `url` is where this broker listens. Throws `NotStarted`, or what `DataFolder`
 * throws.
 */
export async function linkToCluster(
  config: Config,
  disk: Disk,
  url: string,
  foreignFiles: readonly string[],
  events: Events,
  meter: Meter,
  known: Pick<PeerTransportOptions, 'directoryOf' | 'speaksOld'>,
  tls: DialWorld['tls'],
): Promise<ClusterLink | null> {
  const folder = { disk, codec: hostCodec, random: hostRandom, events }
  const nodeId = config.nodeId === 0 ? {} : { nodeId: config.nodeId }
  if (config.clusterSecretFile === '') {
    await DataFolder.open(folder, nodeId, foreignFiles)
    warnOfMissingSecret(config, events)
    return null
  }
  const address = addressOf(config, url)
  const processId = nonceOf(hostRandom)
  const seeds = config.join.map((seed) => seedAddress(seed, config))
  const isExposed = config.tlsCert === '' && ![url, address, ...seeds].every(isSafeAddress)
  const secrets = secretsIn(config.clusterSecretFile, isExposed)
  const world: DialWorld = { clock: hostClock, random: hostRandom, secretsNow: () => secrets.now, tls }
  const book = new AddressBook(config.data, events)
  const isNew = !disk.exists('identity') && !disk.exists('identity.copy')
  const stranger: PeerIdentity = { clusterId: null, nodeId: config.nodeId || 1, directoryId: null, address }
  const clusterId =
    isNew && seeds.length > 0 ? { clusterId: await clusterAt(world, stranger, seeds, book, events) } : {}
  const { identity } = await DataFolder.open(folder, { ...clusterId, ...nodeId }, foreignFiles)
  if (!isNew) await refuseElsewhere(world, { ...identity, address, processId }, seeds, events)
  // A folder that knows other brokers never forms a cluster, also when it is started without --join.
  const joins = seeds.length > 0 || [...book.entries()].length > 0
  const transport = new PeerTransport({
    ...world,
    ...identity,
    address,
    processId,
    book,
    seeds,
    events,
    ...known,
    meter,
  })
  const rack = config.rack === '' ? null : config.rack
  return {
    cluster: { peers: transport, joins, address, rack, bootId: bootId() },
    transport,
    marks: new Marks(() => secrets.now),
    requests: new RequestLane(transport),
    secrets,
  }
}

function secretsIn(path: string, isExposed: boolean): ClusterSecrets {
  try {
    return new ClusterSecrets(path, isExposed)
  } catch (error) {
    throw new NotStarted(`--cluster-secret-file: ${error instanceof Error ? error.message : String(error)}`, UNUSABLE)
  }
}

/** A folder that knows other brokers has no quorum without them. Without the secret it would wait for a controller for ever. */
function warnOfMissingSecret(config: Config, events: Events): void {
  const others = [...new AddressBook(config.data, events).entries()].map(([nodeId]) => nodeId)
  if (others.length === 0) return
  events.error('cluster-secret-missing', {
    others: others.join(','),
    why: 'this data folder belongs to a cluster, and without its secret no other broker is reached',
    mend: 'start with --cluster-secret-file, or take the others out of the cluster first',
  })
}

/**
 * Asks until a broker of the cluster is there. Only such a broker can end it, by saying what is wrong with the one that asks; other
 * answers are told once each, as an error where only the operator can mend it.
 */
async function clusterAt(
  world: DialWorld,
  self: PeerIdentity,
  seeds: readonly string[],
  book: AddressBook,
  events: Events,
): Promise<string> {
  const told = new Set<string>()
  for (;;) {
    for (const seed of seeds) {
      const met = await introduce(world, self, seed)
      if (met.kind === 'met' && met.peer.clusterId !== null) {
        for (const { nodeId, address } of [...met.peers, met.peer]) book.put(nodeId, address)
        return met.peer.clusterId
      }
      if (met.kind === 'refused' && isFinal(met.refused)) throw new NotStarted(`${seed}: ${met.refused.reason}`)
      const why = met.kind === 'refused' ? met.refused.reason : 'it has not joined itself'
      if (told.has(`${seed} ${why}`) || told.size >= TOLD_MAX) continue
      told.add(`${seed} ${why}`)
      const { host } = new URL(seed)
      if (met.kind === 'refused' && needsMend(met.refused)) events.error('join-refused', { seed: host, why })
      else events.warn('join-waiting', { seed: host, why })
    }
    await Bun.sleep(ASK_AGAIN_MS)
  }
}

/**
 * Fails when a seed belongs to another cluster, or knows another process that runs on this folder. A seed that does not answer is ignored,
 * since this folder already has its cluster.
 */
async function refuseElsewhere(
  world: DialWorld,
  self: PeerIdentity,
  seeds: readonly string[],
  events: Events,
): Promise<void> {
  const ask = async (seed: string): Promise<void> => {
    for (let isWaiting = false; ; isWaiting = true) {
      const met = await introduce(world, self, seed)
      if (met.kind === 'met') return
      if (isFinal(met.refused)) throw new NotStarted(`${seed}: ${met.refused.reason}`)
      if (!isUndecided(met.refused)) return
      if (!isWaiting) events.warn('join-waiting', { seed: new URL(seed).host, why: met.refused.reason })
      await Bun.sleep(ASK_AGAIN_MS)
    }
  }
  await Promise.all(seeds.map(ask))
}

function addressOf(config: Config, url: string): string {
  if (config.advertise !== '') return config.advertise
  if (!EVERYWHERE.has(config.host)) return url
  throw new NotStarted(`other brokers cannot reach ${config.host}: say with --advertise where this one is`, UNUSABLE)
}

function seedAddress(seed: string, config: Config): string {
  const address = seed.includes('://') ? seed : `${config.tlsCert === '' ? 'http' : 'https'}://${seed}`
  if (URL.canParse(address)) return address
  throw new NotStarted(`--join: "${seed}" is not host:port`, UNUSABLE)
}
