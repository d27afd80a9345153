// Compares replicas on disk. After a clean shutdown of all brokers, the concatenated segments of a partition must be
// byte-identical on every replica, from the log start offset onwards.

import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { batchBytesOf, lastOffsetOf } from '../../../src/core/storage/record/index.ts'
import type { ChaosCluster } from './chaos-cluster.ts'

/** Stops all brokers and returns a message for each replica that differs from the first replica of its partition. */
export async function findReplicaDifferences(stage: ChaosCluster): Promise<string[]> {
  const { topicId, partitions } = await stage.topic()
  await Promise.all(stage.ids.map((id) => stage.stop(id)))
  const differences: string[] = []
  for (const { partition, replicas, logStartOffset } of partitions) {
    const logs = replicas.map((id) => {
      const log = readLogBytes(join(stage.stand(id).folder, 'topics', topicId), partition)
      return log.subarray(findBatchPosition(logStartOffset ?? 0, log))
    })
    for (const [i, log] of logs.entries()) {
      if (log.equals(logs[0])) continue
      const at = log.findIndex((byte, offset) => byte !== logs[0][offset])
      differences.push(
        `partition ${partition}: the logs of brokers ${replicas[0]} and ${replicas[i]} have ${logs[0].length} and ${log.length} bytes, and first differ at byte ${at}`,
      )
    }
  }
  return differences
}

/**
 * Returns the current folder of a replica. A replica that was corrupted, or removed and added again, uses the folder
 * `<partition>.<n>` with the highest `n`.
 */
export function replicaFolder(topic: string, partition: number): string {
  const numberOf = (folder: string): number => Number(folder.split('.')[1] ?? 0)
  const folders = readdirSync(topic).filter((folder) => folder.split('.')[0] === String(partition))
  return join(topic, folders.toSorted((a, b) => numberOf(b) - numberOf(a))[0] ?? String(partition))
}

export function readLogBytes(topic: string, partition: number): Buffer {
  const folder = replicaFolder(topic, partition)
  const names = readdirSync(folder).filter((name) => name.endsWith('.log'))
  return Buffer.concat(names.toSorted().map((name) => readFileSync(join(folder, name))))
}

/**
 * Returns the byte position of the first batch that ends at or after `offset`. A log may still contain batches below
 * its start offset, because only complete segments are deleted.
 */
function findBatchPosition(offset: number, log: Buffer): number {
  let at = 0
  while (at < log.length && lastOffsetOf(log, at) < offset) at += batchBytesOf(log, at)
  return at
}
