// Starts the brokers for a crowd, optionally with a memory limit.

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { binaryPath } from '../broker-process.ts'
import { ClusterProcesses } from '../cluster.ts'
import { CROWD_FLAGS, CrowdStage } from './crowd.ts'

export interface StageOptions {
  readonly brokers: 1 | 3
  /** The limit that each broker finds in its control group. It is not enforced, so that a run can report an excess. */
  readonly memoryBytes?: number | undefined
  readonly recordBytes: number
  readonly recordCount: number
  readonly flags?: readonly string[]
  readonly binary?: string | undefined
}

export async function startStage(options: StageOptions): Promise<{ stage: CrowdStage; cluster: ClusterProcesses }> {
  const { brokers, memoryBytes, recordBytes, recordCount, flags = [], binary = binaryPath() } = options
  const cluster = new ClusterProcesses([...CROWD_FLAGS, ...flags])
  try {
    const launcher = memoryBytes === undefined ? binary : writeLauncher(cluster.folder, binary, memoryBytes)
    for (let id = 1; id <= brokers; id++) await cluster.startBroker(id, [], launcher)
    const processes = cluster.up.map((id) => cluster.broker(id))
    const stage = new CrowdStage(processes, recordBytes, recordCount)
    await cluster.settled(brokers)
    await stage.prepare()
    return { stage, cluster }
  } catch (error) {
    await cluster.end()
    throw error
  }
}

/** Writes a script that runs `binary` under its own process id, with control group files that state the limit. */
export function writeLauncher(folder: string, binary: string, memoryBytes: number): string {
  const mounts = `mount -t tmpfs none /sys/fs/cgroup && cd /sys/fs/cgroup && mkdir memory`
  const limits = `echo ${memoryBytes} | tee memory.max >memory/memory.limit_in_bytes`
  const script = `${mounts} && ${limits} && cd / && exec "$0" "$@"`
  const path = join(folder, 'naru')
  writeFileSync(path, `#!/bin/sh\nexec unshare --map-root-user --mount sh -c '${script}' '${binary}' "$@"\n`, {
    mode: 0o755,
  })
  return path
}
