// Health findings that only the broker itself can detect: problems with its disk and its process.

import type { Broker } from '../broker/index.ts'
import { type HealthFinding, FINDING_PARTITIONS_MAX, formatPartitionList, reportWorst } from './finding.ts'

/**
 * How long a peer must be unreachable before it is reported. This exceeds the time to fence a dead broker or to connect
 * to a new one.
 */
const PEER_DOWN_MS = 10_000

/** Measurements of the broker's process and host. Unavailable numbers are NaN. */
export interface HostMeasurements {
  readonly startedAt: number
  /** The resident memory of the process. */
  readonly residentBytes: number
  readonly memory?: { readonly limitBytes: number; findLargestUse(): { use: MemoryUse; bytes: number } }
  readonly isJitOn: boolean
  /** The p99 fsync latency over the last few minutes, or NaN if there are too few samples. */
  readonly syncMs: number
  /** The p99 delay of the event loop over the same time. A sync is timed on the event loop, so it includes this delay. */
  readonly loopLagMs?: number
  readonly openDescriptors: number
  readonly descriptorsMax: number
  readonly connections: number
  /**
   * The maximum number of connections. It is the descriptor limit minus the descriptors reserved for files and peers.
   */
  readonly connectionsMax: number
  readonly budgets: readonly { readonly pool: string; readonly usedBytes: number; readonly limitBytes: number }[]
  /** The ids of the brokers that were connected earlier and are disconnected now. */
  readonly peersDown: readonly number[]
  /** The expiry time of the TLS certificate in Unix milliseconds, or null if there is no certificate. */
  readonly certificateEndsAt: number | null
}

const MEMORY_REMEDIES = {
  'key-indexes': 'delete keys or lower the `retentionMs` of indexed topics',
  'idempotency-keys': 'lower the `idempotencyMs` of the busiest topics',
  'delayed-records': 'keep fewer delayed records pending',
  'queue-state': 'retry, redrive or discard failed jobs',
  partitions: 'delete unused topics',
  buffers: 'spread the clients over more brokers',
}
export type MemoryUse = keyof typeof MEMORY_REMEDIES

export const MEMORY_NOTICE_SHARE = 0.8
export const DESCRIPTORS_SHARE_MAX = 0.8
export const CONNECTIONS_SHARE_MAX = 0.9
export const BUDGET_SHARE_MAX = 0.9
export const SYNC_MS_MAX = 100
/** A sync waits for the CPU several times: before it starts, on its own thread, and before its result is read. */
const SYNC_LOOP_TURNS = 3
const CPU_ADVICE =
  'Run `vmstat 1` on the host of broker BROKER, and check the CPU limit of its container or service. Give the broker ' +
  'a full core, or move other work off its host.'
/** Memory pools that evict entries automatically, or that one large record fills. It is normal for them to be full. */
const CACHE_POOLS = new Set(['recent-writes', 'archive', 'place-sends', 'disk-reads'])
/** How long the archive storage may be unavailable before it is reported. */
const ARCHIVE_OUTAGE_MS = 60_000
export const ARCHIVE_BACKLOG_AGE_MS = 10 * 60_000
const DAY_MS = 86_400_000
const MIB = 1024 * 1024
export const CERTIFICATE_WARNING_MS = 14 * DAY_MS

export async function collectBrokerFindings(broker: Broker, host: HostMeasurements): Promise<HealthFinding[]> {
  const { nodeId } = broker.identity
  return [
    ...corruptionFindings(broker),
    ...diskFindings(broker),
    ...blockedMoveFindings(broker),
    ...recoveryFindings(broker),
    ...(await archiveFindings(broker)),
    ...hostFindings(nodeId, host, broker.nowMs()),
    ...memoryFindings(nodeId, host),
    ...peerFindings(broker, host),
    ...clockFindings(broker),
  ]
}

function clockFindings({ identity, hostClockAheadMs }: Broker): HealthFinding[] {
  if (hostClockAheadMs === 0) return []
  return [clockFinding(identity.nodeId, hostClockAheadMs, 'the time of the cluster, which the broker uses instead')]
}

/** Reports that the clock of `broker` is `aheadMs` ahead of the clock that `reference` describes. */
export function clockFinding(broker: number, aheadMs: number, reference: string): HealthFinding {
  const seconds = Math.round(Math.abs(aheadMs) / 1_000)
  const days = Math.round(Math.abs(aheadMs) / DAY_MS)
  const by = seconds < 120 ? `${seconds} seconds` : days < 2 ? `${Math.round(seconds / 60)} minutes` : `${days} days`
  const what = `The clock of broker ${broker} is ${by} ${aheadMs > 0 ? 'ahead of' : 'behind'} ${reference}`
  return { code: 'clock-off', subject: { broker }, what }
}

/** Reports broken connections between two live brokers. A fenced peer is reported as `broker-down`. */
function peerFindings(broker: Broker, { peersDown }: HostMeasurements): HealthFinding[] {
  const { nodeId } = broker.identity
  const findings: HealthFinding[] = []
  for (const { nodeId: peer } of broker.image.liveBrokers()) {
    if (peer === nodeId) continue
    const finding = { code: 'peer-down', subject: { broker: peer } } as const
    const what = `Broker ${nodeId} cannot reach broker ${peer}`
    const forMs = broker.peerUnreachableMs(peer)
    // Two short interruptions must not add up to one long one.
    if (forMs > 0 && forMs < PEER_DOWN_MS) continue
    if (peersDown.includes(peer)) findings.push({ ...finding, what, reportAfterMs: PEER_DOWN_MS })
    else if (forMs >= PEER_DOWN_MS) {
      const why = 'connections open, but large messages do not arrive'
      findings.push({ ...finding, what: `${what}: ${why}`, sinceMs: broker.nowMs() - Math.round(forMs) })
    }
  }
  return findings
}

const REPAIR_ADVICE =
  'Do not delete any records: another replica may have them intact, and the broker repairs them automatically. Start ' +
  'any stopped broker that hosts this partition, then run `naru topic verify TOPIC`. Check the disk of broker BROKER ' +
  'with `dmesg` and `smartctl`.'

function corruptionFindings(broker: Broker): HealthFinding[] {
  const { nodeId } = broker.identity
  const topics = Map.groupBy(broker.corruptPartitions(), ({ topic }) => topic)
  return reportWorst(
    topics,
    ([, all]) => all.filter(({ isRepairable }) => !isRepairable).length,
    ([topic, all]) => {
      // The finding's advice refers to the first partition in the list, so start with those that cannot be repaired
      // automatically.
      const damaged = all.toSorted((a, b) => Number(a.isRepairable) - Number(b.isRepairable))
      const partitions = damaged.map(({ partition }) => partition)
      const [{ offset, nextReadableOffset, isLastCopy, isRepairable }] = damaged
      const first = partitions.length > 1 ? ` of partition ${partitions[0]}` : ''
      const where = `The corruption starts at offset ${offset}${first}, and the next readable offset is ${nextReadableOffset}`
      const cause = isRepairable ? 'is waiting for a repair' : 'has no other replica with these records'
      const closed = isLastCopy ? `. The partition ${cause} and rejects writes` : ''
      return {
        code: 'damaged',
        subject: {
          broker: nodeId,
          topic,
          partitions: partitions.slice(0, FINDING_PARTITIONS_MAX),
          offset: nextReadableOffset,
        },
        what: `Broker ${nodeId} has corrupt records in ${formatPartitionList(partitions)} of topic ${topic}. ${where}${closed}`,
        ...(isRepairable && { doNext: REPAIR_ADVICE }),
      }
    },
  )
}

function diskFindings(broker: Broker): HealthFinding[] {
  const { disk } = broker.status
  const { nodeId } = broker.identity
  const { freeBytes, totalBytes, freeBytesMin, resumeAtFreeBytes, isLow, level, scarceInodes, isOutOfInodes } = disk
  const subject = { broker: nodeId }
  const inodes = `${scarceInodes?.free} of ${scarceInodes?.total} inodes free`
  if (isOutOfInodes)
    return [
      {
        code: 'disk-refusing',
        subject,
        what: `Broker ${nodeId} rejects writes because its disk cannot hold more files (${inodes})`,
      },
    ]
  if (level === 'ok') {
    const what = `The disk of broker ${nodeId} can hold few more files (${inodes})`
    return scarceInodes ? [{ code: 'inodes-low', subject, what }] : []
  }
  const freeSpaceText = `${formatMib(freeBytes)} of ${formatMib(totalBytes)} free`
  const what = isLow
    ? `Broker ${nodeId} rejects writes because its disk is almost full (${freeSpaceText}). ` +
      `Writes resume when free space exceeds ${Math.ceil(resumeAtFreeBytes / MIB)} MiB`
    : `Broker ${nodeId} is low on disk space (${freeSpaceText}). ` +
      `It will reject writes if free space falls below ${formatMib(freeBytesMin)}`
  return [{ code: isLow ? 'disk-refusing' : 'disk-low', subject, what }]
}

function recoveryFindings({ recentRecoveries }: Broker): HealthFinding[] {
  return reportWorst(
    Map.groupBy(recentRecoveries, ({ topic }) => topic),
    ([, all]) => all.length,
    ([topic, all]) => {
      const partitions = all.map(({ partition }) => partition).sort((a, b) => a - b)
      return {
        code: 'partition-recovered',
        subject: { topic, partitions: partitions.slice(0, FINDING_PARTITIONS_MAX) },
        what: `Topic ${topic} may have lost acknowledged records in the recovery of ${formatPartitionList(partitions)}`,
        sinceMs: all[0].atMs,
      }
    },
  )
}

function blockedMoveFindings({ blockedMoves, identity: { nodeId }, status }: Broker): HealthFinding[] {
  return reportWorst(
    Map.groupBy(blockedMoves, ({ topic }) => topic),
    ([, moves]) => moves.length,
    ([topic, moves]) => {
      const partitions = moves.map(({ partition }) => partition).sort((a, b) => a - b)
      const neededMib = Math.ceil(moves.reduce((sum, { bytes }) => sum + bytes, 0) / MIB)
      return {
        code: 'move-blocked',
        subject: { broker: nodeId, topic, partitions: partitions.slice(0, FINDING_PARTITIONS_MAX) },
        what:
          `Broker ${nodeId} has no room to copy ${formatPartitionList(partitions)} of topic ${topic}. ` +
          `It needs ${neededMib} MiB, and has ${formatMib(status.disk.spareBytes)} above its reserve`,
      }
    },
  )
}

async function archiveFindings(broker: Broker): Promise<HealthFinding[]> {
  const { status } = broker.archives
  const subject = { broker: broker.identity.nodeId }
  const code = 'archive-stuck'
  if (await broker.archives.lacksStorage()) {
    const what = `Broker ${subject.broker} leads partitions of archived topics, but was started without --archive`
    return [{ code, subject, what }]
  }
  if (status === null) return []
  const { problem, ownership, pending, address } = status
  if (ownership !== null) {
    const why =
      ownership === 'foreign' ? 'the archive belongs to another cluster' : 'previously archived data is missing from it'
    return [
      {
        code,
        subject,
        what: `Broker ${subject.broker} has stopped uploading to the archive ${address}, because ${why}`,
      },
    ]
  }
  if (problem !== null && broker.nowMs() - problem.sinceMs > ARCHIVE_OUTAGE_MS) {
    const what = `Broker ${subject.broker} cannot access the archive ${address}: ${problem.why}`
    return [{ code, subject, what, sinceMs: problem.sinceMs }]
  }
  if (pending.oldestMs < ARCHIVE_BACKLOG_AGE_MS) return []
  const what = `Broker ${subject.broker} has ${formatMib(pending.bytes)} waiting to be uploaded to the archive ${address}`
  return [{ code, subject, what, sinceMs: broker.nowMs() - pending.oldestMs }]
}

function memoryFindings(nodeId: number, { residentBytes, memory }: HostMeasurements): HealthFinding[] {
  const isLow = memory !== undefined && residentBytes >= memory.limitBytes * MEMORY_NOTICE_SHARE
  if (!isLow) return []
  const { use, bytes } = memory.findLargestUse()
  const what =
    `Broker ${nodeId} is using ${formatMib(residentBytes)} of its ${formatMib(memory.limitBytes)} of memory. ` +
    `The largest known use is ${use.replace('-', ' ')}, with about ${formatMib(bytes)}`
  const doNext = `Give the broker more memory, or ${MEMORY_REMEDIES[use]}.`
  return [{ code: 'memory-low', subject: { broker: nodeId }, what, doNext }]
}

function hostFindings(nodeId: number, host: HostMeasurements, nowMs: number): HealthFinding[] {
  const { isJitOn, syncMs, openDescriptors, descriptorsMax, connections, connectionsMax } = host
  const { budgets, certificateEndsAt, loopLagMs = 0 } = host
  const subject = { broker: nodeId }
  const findings: HealthFinding[] = []
  if (!isJitOn) findings.push({ code: 'jit-off', subject, what: `The JIT compiler is disabled on broker ${nodeId}` })
  if (syncMs > SYNC_MS_MAX && SYNC_LOOP_TURNS * loopLagMs >= syncMs) {
    const what =
      `Broker ${nodeId} is short of CPU time: its event loop is ${Math.round(loopLagMs)} ms late at p99, which ` +
      `raises its p99 fsync latency to ${Math.round(syncMs)} ms`
    findings.push({ code: 'sync-slow', subject, what, doNext: CPU_ADVICE })
  } else if (syncMs > SYNC_MS_MAX) {
    const what = `The disk of broker ${nodeId} is slow: p99 fsync latency is ${Math.round(syncMs)} ms`
    findings.push({ code: 'sync-slow', subject, what })
  }
  if (openDescriptors > descriptorsMax * DESCRIPTORS_SHARE_MAX) {
    const what = `Broker ${nodeId} has ${openDescriptors} of ${descriptorsMax} file descriptors open`
    findings.push({ code: 'descriptors-low', subject, what })
  } else if (connections > connectionsMax * CONNECTIONS_SHARE_MAX) {
    const what =
      `Broker ${nodeId} has ${connections} open connections. Its limit of ${descriptorsMax} file descriptors ` +
      `allows at most ${connectionsMax} connections`
    findings.push({ code: 'descriptors-low', subject, what })
  }
  for (const { pool, usedBytes, limitBytes } of budgets) {
    if (usedBytes <= limitBytes * BUDGET_SHARE_MAX || CACHE_POOLS.has(pool)) continue
    const what = `Broker ${nodeId} is using ${formatMib(usedBytes)} of the ${formatMib(limitBytes)} in its "${pool}" memory pool`
    findings.push({ code: 'budget-full', subject, what })
  }
  if (certificateEndsAt !== null && certificateEndsAt < nowMs + CERTIFICATE_WARNING_MS) {
    const code = certificateEndsAt < nowMs ? 'certificate-expired' : 'certificate-expires'
    const days = Math.floor(Math.abs(certificateEndsAt - nowMs) / DAY_MS)
    const span = days === 0 ? 'less than a day' : `${days} day${days === 1 ? '' : 's'}`
    const when = certificateEndsAt < nowMs ? `expired ${span} ago` : `expires in ${span}`
    findings.push({ code, subject, what: `The TLS certificate of broker ${nodeId} ${when}` })
  }
  return findings
}

function formatMib(bytes: number): string {
  return `${Math.floor(bytes / MIB)} MiB`
}
