// Corrupts a different batch on every replica of one partition while the cluster is under load.

import { closeSync, openSync, readdirSync, readFileSync, writeSync } from 'node:fs'
import { basename, join } from 'node:path'
import { baseOffsetOf, batchBytesOf } from '../../../src/core/storage/record/index.ts'
import type { TopicVerificationView } from '../../../src/edge/frontends/api/replication/index.ts'
import { pollUntilTrue } from '../../support/broker-process.ts'
import type { ChaosFault } from './faults.ts'
import { replicaFolder } from './replica-bytes.ts'
import { CHAOS_TOPIC } from './chaos-cluster.ts'

const REPAIR_TIMEOUT_MS = 40_000
const RESTART_PROBABILITY = 0.5

export const corruptEveryReplica: ChaosFault = {
  kind: 'corrupt-every-replica',
  weight: 5,
  isGeneral: true,
  async strike(stage, id, random) {
    const { topicId, partitions } = await stage.topic()
    const { partition, replicas, logStartOffset } = random.pick(partitions)
    const copies = replicas.map((replica) => {
      const folder = replicaFolder(join(stage.stand(replica).folder, 'topics', topicId), partition)
      return sealedBatches(folder, logStartOffset ?? 0)
    })
    const offsets = [...copies[0].keys()].filter((offset) => copies.every((batches) => batches.has(offset)))
    if (replicas.length < 2 || offsets.length < replicas.length) return 'too few sealed batches'
    const chosen = copies.map((batches) => {
      const [offset] = offsets.splice(random.between(0, offsets.length - 1), 1)
      const { path, position, bytes } = batches.get(offset)!
      stage.expectedErrors.push(new RegExp(`log-damaged.*${topicId}/${partition}[./].*${basename(path)}`))
      flipBit(path, position + random.between(0, bytes - 1), random.between(0, 7))
      return offset
    })
    // A restart empties the broker's cache of recent writes, so that readers and recovery meet the corruption too.
    if (random.chance(RESTART_PROBABILITY)) {
      await stage.kill(id)
      await stage.start(id)
    }
    await pollUntilTrue(Date.now() + REPAIR_TIMEOUT_MS, async () => {
      for (let from: number | null = 0; from !== null;) {
        const page: TopicVerificationView = await stage.call('POST', `/v1/topics/${CHAOS_TOPIC}/verify`, {
          partition,
          from,
        })
        if (page.replicas.some(({ state }) => state !== 'ok')) return false
        from = page.nextOffset
      }
      return true
    })
    return `partition ${partition}, offsets ${chosen.join(', ')}`
  },
}

/** Returns the location of each batch at or above offset `from` in the sealed segments, keyed by base offset. */
function sealedBatches(folder: string, from: number): Map<number, { path: string; position: number; bytes: number }> {
  const batches = new Map<number, { path: string; position: number; bytes: number }>()
  const names = readdirSync(folder).filter((name) => name.endsWith('.log'))
  for (const path of names
    .toSorted()
    .slice(0, -1)
    .map((name) => join(folder, name))) {
    const segment = readFileSync(path)
    for (let position = 0; position < segment.length; position += batchBytesOf(segment, position)) {
      const offset = baseOffsetOf(segment, position)
      if (offset >= from) batches.set(offset, { path, position, bytes: batchBytesOf(segment, position) })
    }
  }
  return batches
}

function flipBit(path: string, position: number, bit: number): void {
  const file = openSync(path, 'r+')
  writeSync(file, Uint8Array.of(readFileSync(path)[position] ^ (1 << bit)), 0, 1, position)
  closeSync(file)
}
