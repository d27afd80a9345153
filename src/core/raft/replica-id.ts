// A Raft replica is identified by its node id and its data folder. A node that lost its folder returns as a new
// replica, and the old id is never used again, because an empty folder cannot honour the lost folder's votes and
// acknowledgements.

declare const brand: unique symbol

export type ReplicaId = string & { readonly [brand]: 'ReplicaId' }

export function replicaIdOf(nodeId: number, directoryId: string): ReplicaId {
  return `${nodeId}.${directoryId}` as ReplicaId
}

export function nodeIdOf(replica: ReplicaId): number {
  return Number(replica.slice(0, replica.indexOf('.')))
}

const REPLICA_ID = /^(0|[1-9][0-9]{0,9})\.[A-Za-z0-9_-]{1,64}$/

export function isReplicaId(text: string): text is ReplicaId {
  return REPLICA_ID.test(text)
}
