// Operator actions that the chaos test performs on a cluster under load.

import { pollUntilTrue } from '../../support/broker-process.ts'
import type { SeededRandom } from '../soak/seeded-random.ts'
import type { ChaosFault } from './faults.ts'
import { type ChaosCluster, CHAOS_TOPIC } from './chaos-cluster.ts'

const OPERATION_TIMEOUT_MS = 90_000
const REPLICATION_FACTOR = 3

/** Permanently removes a broker and its disk, and replaces it with a broker that has a new id. */
const wipe: ChaosFault = {
  kind: 'wipe',
  weight: 4,
  isMoving: true,
  isLasting: true,
  async strike(stage, id) {
    await stage.kill(id)
    const { voters } = await stage.call<{ voters: number[] }>('GET', '/v1/cluster')
    if (voters.includes(id)) await stage.call('DELETE', `/v1/cluster/voters/${id}`)
    await stage.call('DELETE', `/v1/brokers/${id}?lost=true`)
    const next = await stage.replace(id)
    await stage.start(next)
    return `replaced by broker ${next}`
  },
}

/**
 * Wipes the disk of the oldest broker and restarts it with the same command line. The broker must wait until an
 * operator replaces it.
 */
const founderWiped: ChaosFault = {
  kind: 'founder-wiped',
  weight: 3,
  isGeneral: true,
  isLasting: true,
  async strike(stage) {
    const [id] = stage.ids
    await stage.kill(id)
    stage.wipe(id)
    const replace = async (): Promise<void> => {
      const isWaiting = async (): Promise<boolean> => stage.stand(id).process!.output.includes('replacement-required')
      await pollUntilTrue(Date.now() + OPERATION_TIMEOUT_MS, isWaiting)
      const { status } = await stage.ask(id, 'POST', `/v1/topics/${CHAOS_TOPIC}/records`, { value: 0 })
      if (status !== 503) throw new Error(`broker ${id} responded ${status} to a write before it was replaced`)
      await stage.call('POST', `/v1/brokers/${id}/replace`, {})
    }
    await Promise.all([stage.start(id), replace()])
    return `broker ${id} was wiped and replaced`
  },
}

const drain: ChaosFault = {
  kind: 'drain',
  weight: 4,
  isMoving: true,
  async strike(stage, id) {
    const replicas = stage.ids.length > REPLICATION_FACTOR
    await stage.call('POST', `/v1/brokers/${id}/drain`, { replicas })
    await pollUntilTrue(Date.now() + OPERATION_TIMEOUT_MS, async () => {
      const left = await stage.call<{ leads: number; replicas: number }>('GET', `/v1/brokers/${id}`)
      return left.leads === 0 && (!replicas || left.replicas === 0)
    })
    await stage.call('DELETE', `/v1/brokers/${id}/drain`)
    return replicas ? 'leaders and replicas' : 'leaders only'
  },
}

const reassign: ChaosFault = {
  kind: 'reassign',
  weight: 4,
  isMoving: true,
  async strike(stage, _, random, beside) {
    const { partition } = random.pick((await stage.topic()).partitions)
    const isContested = beside.some(({ isMoving }) => isMoving === true)
    const few = await reassignPartition(stage, partition, REPLICATION_FACTOR - 1, random, isContested)
    const full = await reassignPartition(stage, partition, REPLICATION_FACTOR, random, isContested)
    return `partition ${partition} to ${few.join()}, then ${full.join()}`
  },
}

const transferLeadership: ChaosFault = {
  kind: 'lead',
  weight: 2,
  async strike(stage, _, random) {
    const { partition, isr } = random.pick((await stage.topic()).partitions)
    const broker = random.pick(isr)
    // The response is ignored, because the chosen broker may have left the ISR in the meantime.
    await stage.ask(random.pick(stage.ids), 'POST', `/v1/topics/${CHAOS_TOPIC}/partitions/${partition}/leader`, {
      broker,
    })
    await Bun.sleep(random.between(0, 1_000))
    await stage.call('POST', '/v1/cluster/balance', {})
    return `partition ${partition} to ${broker}, then rebalanced`
  },
}

/**
 * Trims records that every consumer has read. Replicas created afterwards start above offset 0, with the leader's
 * producer state at that offset.
 */
const trim: ChaosFault = {
  kind: 'trim',
  weight: 4,
  async strike(stage, _, random) {
    const { partition } = random.pick((await stage.topic()).partitions)
    const beforeOffset = random.between(0, stage.readUpTo(partition))
    await stage.call('POST', `/v1/topics/${CHAOS_TOPIC}/trim`, { partition, beforeOffset })
    return `partition ${partition} below ${beforeOffset}`
  },
}

export const operatorFaults: readonly ChaosFault[] = [wipe, founderWiped, drain, reassign, transferLeadership, trim]

/**
 * Reassigns a partition to `count` random brokers and resolves to their ids. If `isContested` is true, a concurrent
 * fault may remove or replace them, so the final replica set is not checked.
 */
async function reassignPartition(
  stage: ChaosCluster,
  partition: number,
  count: number,
  random: SeededRandom,
  isContested: boolean,
): Promise<number[]> {
  const deadline = Date.now() + OPERATION_TIMEOUT_MS
  const path = `/v1/topics/${CHAOS_TOPIC}/partitions/${partition}/replicas`
  let target: number[] = []
  let seen: unknown = null
  const isTaken = async (): Promise<boolean> => {
    target = shuffled(stage.ids, () => random.next()).slice(0, count)
    const asked = await stage.ask(random.pick(stage.up), 'PUT', path, { replicas: target })
    seen = asked
    return asked.status >= 200 && asked.status < 300
  }
  const isMoved = async (): Promise<boolean> => {
    const { replicas, adding, removing } = (seen = (await stage.topic()).partitions[partition])
    return adding.length + removing.length === 0 && (isContested || target.every((id) => replicas.includes(id)))
  }
  try {
    await pollUntilTrue(deadline, isTaken, 50)
    await pollUntilTrue(deadline, isMoved, 50)
  } catch {
    throw new Error(`partition ${partition} has not moved to ${target.join()}: ${JSON.stringify(seen)}`)
  }
  return target
}

function shuffled(ids: readonly number[], next: () => number): number[] {
  return ids
    .map((id) => ({ id, at: next() }))
    .toSorted((a, b) => a.at - b.at)
    .map(({ id }) => id)
}
