// Replicas at rest: once all brokers have stopped in order, the segments of a partition, joined, are the same bytes from
// its start on wherever it is held.

import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { batchBytesOf, lastOffsetOf } from '../../../src/core/record/index.ts'
import type { Stage } from './stage.ts'

/** Stops the brokers. */
export async function replicaDifferences(stage: Stage): Promise<string[]> {
  const { topicId, partitions } = await stage.topic()
  await Promise.all(stage.ids.map((id) => stage.stop(id)))
  const differences: string[] = []
  for (const { partition, replicas, logStartOffset } of partitions) {
    const logs = replicas.map((id) => {
      const log = logOf(join(stage.stand(id).folder, 'topics', topicId), partition)
      return log.subarray(positionOf(logStartOffset ?? 0, log))
    })
    for (const [i, log] of logs.entries()) {
      if (log.equals(logs[0])) continue
      const at = log.findIndex((byte, offset) => byte !== logs[0][offset])
      differences.push(
        `partition ${partition}: brokers ${replicas[0]} and ${replicas[i]} hold ${logs[0].length} and ${log.length} bytes, which differ from ${at} on`,
      )
    }
  }
  return differences
}

/** A partition that was damaged, or has gone and come back, is in the folder `<partition>.<n>` with the highest number. */
export function replicaFolder(topic: string, partition: number): string {
  const numberOf = (folder: string): number => Number(folder.split('.')[1] ?? 0)
  const folders = readdirSync(topic).filter((folder) => folder.split('.')[0] === String(partition))
  return join(topic, folders.toSorted((a, b) => numberOf(b) - numberOf(a))[0] ?? String(partition))
}

function logOf(topic: string, partition: number): Buffer {
  const folder = replicaFolder(topic, partition)
  const names = readdirSync(folder).filter((name) => name.endsWith('.log'))
  return Buffer.concat(names.toSorted().map((name) => readFileSync(join(folder, name))))
}

/** Segments go as wholes, so a log may still have what lies before its start. */
function positionOf(offset: number, log: Buffer): number {
  let at = 0
  while (at < log.length && lastOffsetOf(log, at) < offset) at += batchBytesOf(log, at)
  return at
}
