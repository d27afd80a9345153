// A Raft replica is identified by its node id and its data folder. A node that has lost its folder rejoins as a new
// replica. The old id is never reused, because an empty folder has no record of the votes and acknowledgements that the
// old replica gave.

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
