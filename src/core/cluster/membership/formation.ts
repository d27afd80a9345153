// Decides whether a broker with an empty data folder joins a cluster or forms a new one.
//
// With a seed list, only one broker can form the cluster: the founder, which is the broker at the first address in sort
// order. It does so only if every seed responds, is empty and has the same list. It stores the new cluster id durably
// before it reveals it, so a founder that crashes either finds that id again or has never revealed it.
//
// Members keep probing the addresses of absent members. A broker therefore listens briefly before it forms a cluster,
// with or without a seed list, and never forms one after a member of a cluster has contacted it.

import type { Clock } from '../../foundation/ports/index.ts'

/**
 * How long a broker with an empty data folder listens for members of an existing cluster. It must exceed their longest
 * probe interval.
 */
export const CLUSTER_DISCOVERY_WAIT_MS = 750
const PROBE_INTERVAL_MS = 250

/**
 * The result of probing one address. The kinds `member` and `empty` are returned only if the broker at that address
 * proved that it knows the cluster secret.
 */
export type SeedBrokerProbeResult =
  | { readonly kind: 'member'; readonly clusterId: string }
  | { readonly kind: 'empty'; readonly processId: string; readonly hasSameSeeds: boolean }
  /** The broker did not respond or rejected the probe, so it is unknown whether it belongs to a cluster. */
  | { readonly kind: 'unavailable' }

export type ClusterFormationDecision = { readonly kind: 'form' } | { readonly kind: 'join'; readonly clusterId: string }

export interface ClusterFormationOptions {
  readonly clock: Clock
  /** Identifies this process, so that it recognises its own address among the seeds. */
  readonly processId: string
  /** The addresses from `--seeds` or `--join`. Empty for a first broker that has neither. */
  readonly seeds: readonly string[]
  /**
   * Whether this broker may form a new cluster. False if it was started with `--join`, in which case it can only join
   * the cluster of its seeds.
   */
  readonly mayForm: boolean
  /** Resolves within a bounded time. A rejection ends the search. */
  probe(address: string): Promise<SeedBrokerProbeResult>
  /** Returns the addresses of the cluster members that have contacted this broker since it started. */
  callers(): readonly string[]
  /**
   * Called for a seed that responded but prevents this broker from joining or forming a cluster. The call is repeated
   * in every round of probes.
   */
  onBlocked(address: string, why: string): void
}

type Probed = readonly (readonly [address: string, status: SeedBrokerProbeResult])[]

/**
 * Probes until the broker can join or form a cluster. When this resolves, the caller must stop responding to probes
 * with the status `empty`.
 */
export async function discoverOrFormCluster(options: ClusterFormationOptions): Promise<ClusterFormationDecision> {
  const { clock, mayForm } = options
  const seeds = [...new Set(options.seeds)].sort()
  const listenUntilMs = clock.monotonic() + CLUSTER_DISCOVERY_WAIT_MS
  const probeAll = (addresses: readonly string[]): Promise<Probed> =>
    Promise.all(addresses.map(async (address) => [address, await options.probe(address)] as const))
  for (;;) {
    const probed = await probeAll(seeds)
    const callers = mayForm && !probed.some(isMember) ? options.callers() : []
    const found = [...probed, ...(await probeAll(callers.filter((address) => !seeds.includes(address))))]
    const clusterId = soleClusterId(found, options)
    if (clusterId !== null) return { kind: 'join', clusterId }
    const mayFound = isFounder(probed, options) && options.callers().length === 0
    if (mayFound && clock.monotonic() >= listenUntilMs) return { kind: 'form' }
    const nextMs = clock.monotonic() + PROBE_INTERVAL_MS
    await new Promise<void>((resolve) => clock.wakeAt(mayFound ? Math.min(nextMs, listenUntilMs) : nextMs, resolve))
  }
}

function isMember([, status]: Probed[number]): boolean {
  return status.kind === 'member'
}

/**
 * Returns the id of the cluster to which the probed brokers belong. Returns null if none belongs to a cluster, or if
 * they belong to different clusters.
 */
function soleClusterId(probed: Probed, options: ClusterFormationOptions): string | null {
  const members = probed.flatMap(([address, status]) => (status.kind === 'member' ? [{ address, ...status }] : []))
  if (members.length === 0) return null
  const [first] = members
  const other = members.find(({ clusterId }) => clusterId !== first.clusterId)
  if (other === undefined) return first.clusterId
  options.onBlocked(
    other.address,
    `it belongs to cluster ${other.clusterId}, but ${first.address} belongs to cluster ${first.clusterId}: stop one of them`,
  )
  return null
}

/**
 * Whether this broker should form the cluster. All seeds must be distinct brokers with empty data folders and identical
 * seed lists, and this broker must be the first seed. A broker without seeds also qualifies.
 */
function isFounder(probed: Probed, options: ClusterFormationOptions): boolean {
  const addressOfProcess = new Map<string, string>()
  for (const [address, status] of probed) {
    if (status.kind !== 'empty') continue
    const duplicate = addressOfProcess.get(status.processId)
    if (!options.mayForm) options.onBlocked(address, 'it has not joined a cluster yet')
    else if (!status.hasSameSeeds)
      options.onBlocked(address, 'its data directory is empty, but its --seeds list differs')
    else if (duplicate !== undefined)
      options.onBlocked(address, `it is the same broker as ${duplicate}: list each broker once`)
    else addressOfProcess.set(status.processId, address)
  }
  if (!options.mayForm || addressOfProcess.size < probed.length) return false
  return probed.length === 0 || addressOfProcess.get(options.processId) === probed[0][0]
}
