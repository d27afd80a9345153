// Faults that the chaos test injects into brokers. A fault targets one broker and has ended when its promise resolves.
// Two faults may run concurrently on different brokers. No fault destroys the last intact copy of any data, so the
// cluster must recover from each one without intervention.

import { $ } from 'bun'
import { cpSync, renameSync, rmSync } from 'node:fs'
import type { SeededRandom } from '../soak/seeded-random.ts'
import { corruptEveryReplica } from './corruption.ts'
import { networkFaults } from './network-faults.ts'
import { operatorFaults } from './operations.ts'
import type { ChaosCluster } from './chaos-cluster.ts'

export interface ChaosFault {
  readonly kind: string
  /** Relative probability that this fault is chosen. */
  readonly weight: number
  /** If true, the fault can run only if each broker has its own volume. */
  readonly needsVolumes?: boolean
  /** If true, the fault affects all brokers, so no other fault may run concurrently. */
  readonly isGeneral?: boolean
  /**
   * If true, the broker permanently loses its data. Two such faults could destroy the quorum or every copy of a record,
   * so only one runs at a time.
   */
  readonly isLasting?: boolean
  /** If true, the fault reassigns replicas to other brokers. */
  readonly isMoving?: boolean
  /**
   * Injects the fault and resolves to a description for the report. `beside` lists the other faults in the same round.
   */
  strike(stage: ChaosCluster, id: number, random: SeededRandom, beside: readonly ChaosFault[]): Promise<string>
}

const DOWNTIME_MS_MAX = 2_500
/** Longest pause of a broker. It exceeds the broker session timeout (3 s) and every election timeout. */
const PAUSE_MS_MAX = 9_000
const SILENT_KILL_PROBABILITY = 0.3
const DISK_FULL_MS_MAX = 5_000
/** Free space that a full-disk fault leaves. All values are below the broker's free-space reserve. */
const FREE_BYTES_CHOICES = [0, 1 << 20, 64 << 20]

const kill: ChaosFault = {
  kind: 'kill',
  weight: 20,
  async strike(stage, id, random) {
    const awayMs = random.between(0, DOWNTIME_MS_MAX)
    const isSilent = random.chance(SILENT_KILL_PROBABILITY)
    await stage.kill(id, isSilent)
    await Bun.sleep(awayMs)
    await stage.start(id)
    return `${awayMs} ms${isSilent ? ', connections dropped silently' : ''}`
  },
}

const stop: ChaosFault = {
  kind: 'stop',
  weight: 20,
  async strike(stage, id, random) {
    const awayMs = random.between(0, DOWNTIME_MS_MAX)
    await stage.stop(id)
    await Bun.sleep(awayMs)
    await stage.start(id)
    return `${awayMs} ms`
  },
}

const pause: ChaosFault = {
  kind: 'pause',
  weight: 8,
  async strike(stage, id, random) {
    const forMs = random.between(100, PAUSE_MS_MAX)
    stage.pause(id)
    await Bun.sleep(forMs)
    stage.resume(id)
    return `${forMs} ms`
  },
}

/**
 * Simulates a power loss: pauses the brokers, snapshots their block devices, and restarts the brokers from the
 * snapshots.
 */
async function losePower(stage: ChaosCluster, ids: readonly number[], awayMs: number): Promise<void> {
  for (const id of ids) stage.pause(id)
  const pictures = await Promise.all(ids.map((id) => stage.stand(id).volume!.picture()))
  await Promise.all(ids.map((id) => stage.kill(id, true)))
  await Promise.all(ids.map((id, i) => stage.stand(id).volume!.restore(pictures[i])))
  await Bun.sleep(awayMs)
  await Promise.all(ids.map((id) => stage.start(id)))
}

const powerLoss: ChaosFault = {
  kind: 'power-loss',
  weight: 3,
  needsVolumes: true,
  async strike(stage, id, random) {
    const awayMs = random.between(0, DOWNTIME_MS_MAX)
    await losePower(stage, [id], awayMs)
    return `${awayMs} ms`
  },
}

const blackout: ChaosFault = {
  kind: 'power-loss-everywhere',
  weight: 2,
  needsVolumes: true,
  isGeneral: true,
  async strike(stage) {
    await losePower(stage, stage.ids, 0)
    return 'all'
  },
}

/**
 * Copies the data folder of a stopped or paused broker and restores the copy later. In half of the runs, all brokers
 * are down during the restore.
 */
const rollback: ChaosFault = {
  kind: 'rollback',
  weight: 5,
  isGeneral: true,
  async strike(stage, id, random) {
    const { folder, volume } = stage.stand(id)
    const copy = `${folder}.copy`
    const isLive = random.chance(0.5)
    if (isLive) stage.pause(id)
    else await stage.stop(id)
    cpSync(folder, copy, { recursive: true })
    if (isLive) stage.resume(id)
    else await stage.start(id)
    await stage.whole()
    await Bun.sleep(random.between(0, DOWNTIME_MS_MAX))
    const first = random.between(0, stage.ids.length - 1)
    const down = random.chance(0.5) ? [...stage.ids.slice(first), ...stage.ids.slice(0, first)] : [id]
    const isKilled = random.chance(0.5)
    for (const one of down) await (isKilled ? stage.kill(one) : stage.stop(one))
    rmSync(folder, { recursive: true })
    renameSync(copy, folder)
    // Otherwise a later power loss would destroy the copied files.
    if (volume) await $`sync --file-system ${folder}`
    const starts = down.map(async (one) => {
      await Bun.sleep(random.between(0, DOWNTIME_MS_MAX))
      await stage.start(one)
    })
    await Promise.all(starts)
    return `${isLive ? 'live snapshot' : 'stopped copy'}, ${down.join()} ${isKilled ? 'killed' : 'stopped'}`
  },
}

const rackLost: ChaosFault = {
  kind: 'rack-lost',
  weight: 3,
  isGeneral: true,
  async strike(stage, id) {
    const { rack } = stage.stand(id)
    const ids = stage.ids.filter((other) => stage.stand(other).rack === rack)
    // The probe is a new topic, because other faults move the replicas of the main topic without regard to racks.
    const probe = '/v1/topics/rack-probe'
    await stage.call('PUT', probe, { partitions: stage.ids.length })
    await Promise.all(ids.map((lost) => stage.kill(lost, true)))
    for (const partition of stage.ids.keys())
      await stage.call('POST', `${probe}/partitions/${partition}/records`, { value: partition })
    await stage.call('DELETE', probe)
    await Promise.all(ids.map((lost) => stage.start(lost)))
    return `rack ${rack}: ${ids.join()}`
  },
}

const fullDisk: ChaosFault = {
  kind: 'full-disk',
  weight: 4,
  needsVolumes: true,
  async strike(stage, id, random) {
    const { volume } = stage.stand(id)
    const leftBytes = random.pick(FREE_BYTES_CHOICES)
    const forMs = random.between(500, DISK_FULL_MS_MAX)
    await volume!.fill(leftBytes)
    await Bun.sleep(forMs)
    volume!.free()
    return `${leftBytes >> 20} MiB left, ${forMs} ms`
  },
}

const FAULTS: readonly ChaosFault[] = [
  kill,
  stop,
  pause,
  powerLoss,
  blackout,
  rackLost,
  rollback,
  fullDisk,
  corruptEveryReplica,
  ...networkFaults,
  ...operatorFaults,
]

export const FAULT_KINDS: readonly string[] = FAULTS.map(({ kind }) => kind)

export function chooseFault(stage: ChaosCluster, random: SeededRandom, kinds: readonly string[]): ChaosFault {
  const possible = FAULTS.filter(
    ({ kind, needsVolumes }) =>
      (kinds.length === 0 || kinds.includes(kind)) && (needsVolumes !== true || stage.hasVolumes),
  )
  if (possible.length === 0) throw new Error(`the fault is unknown or unavailable; known faults: ${FAULT_KINDS.join()}`)
  let at = random.next() * possible.reduce((sum, { weight }) => sum + weight, 0)
  return possible.find(({ weight }) => (at -= weight) < 0) ?? possible[0]
}
