// A quorum recovery gives the cluster a new id, so that the brokers it excluded are rejected like brokers of another
// cluster:
//
//   <id at formation>.r<number of recoveries>-<random letters>

const RECOVERED = /^(.+)\.r(\d+)-[a-z0-9]+$/

function parseClusterId(clusterId: string): { readonly formed: string; readonly recoveries: number } {
  const match = RECOVERED.exec(clusterId)
  return match === null ? { formed: clusterId, recoveries: 0 } : { formed: match[1], recoveries: Number(match[2]) }
}

/**
 * Returns the new cluster id to use after a quorum recovery. The id includes `randomLetters`. Two brokers of the same
 * cluster therefore get different ids if they are recovered separately.
 */
export function recoveredClusterId(clusterId: string, randomLetters: string): string {
  const { formed, recoveries } = parseClusterId(clusterId)
  return `${formed}.r${recoveries + 1}-${randomLetters}`
}

/** Whether both ids name the same original cluster, and `recoveredId` has been through more quorum recoveries. */
export function isClusterIdRecoveredFrom(recoveredId: string | null, earlier: string | null): boolean {
  if (recoveredId === null || earlier === null) return false
  const [a, b] = [parseClusterId(recoveredId), parseClusterId(earlier)]
  return a.formed === b.formed && a.recoveries > b.recoveries
}

export function isRecoveredClusterId(clusterId: string): boolean {
  return parseClusterId(clusterId).recoveries > 0
}
