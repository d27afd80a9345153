// What only the broker itself can tell: its disk, and its process.

import type { Broker } from '../broker.ts'
import { type Finding, PARTITIONS_NAMED_MAX, partitionsText, SUBJECTS_MAX } from './finding.ts'

/** Longer than it takes to fence a broker that is gone, and to dial one that has come. */
const PEER_DOWN_MS = 10_000

/** What the process knows of itself and of the machine. A number that cannot be told is NaN. */
export interface HostFacts {
  readonly startedAt: number
  /** In memory, of the whole process. */
  readonly residentBytes: number
  readonly isJitOn: boolean
  /** How long the slowest of a hundred syncs has taken in the last minutes. NaN: there were too few. */
  readonly syncMs: number
  readonly openDescriptors: number
  readonly descriptorsMax: number
  readonly connections: number
  /** As many as the descriptors allow, beside files and other brokers. */
  readonly connectionsMax: number
  readonly budgets: readonly { readonly pool: string; readonly usedBytes: number; readonly limitBytes: number }[]
  /** Brokers to which there was a link, and is none. */
  readonly peersDown: readonly number[]
  /** When the TLS certificate ends, in ms since 1970; null without one. */
  readonly certificateEndsAt: number | null
}

const DESCRIPTORS_SHARE_MAX = 0.8
const CONNECTIONS_SHARE_MAX = 0.9
const BUDGET_SHARE_MAX = 0.9
const SYNC_MS_MAX = 100
/** Memory that makes room by itself when it is full. */
const CACHES = new Set(['recent-writes', 'archive'])
/** Storage may be away for a moment. */
const ARCHIVE_AWAY_MS = 60_000
const ARCHIVE_WAITS_MS = 10 * 60_000
const DAY_MS = 86_400_000
const MIB = 1024 * 1024
const CERTIFICATE_MS = 14 * DAY_MS

export async function brokerFindings(broker: Broker, host: HostFacts): Promise<Finding[]> {
  const { nodeId } = broker.identity
  return [
    ...damageFindings(broker),
    ...diskFindings(broker),
    ...(await archiveFindings(broker)),
    ...hostFindings(nodeId, host, broker.nowMs()),
    // A peer whose process is gone is told by the cluster: what is found here is a broken way between two that are up.
    ...host.peersDown
      .filter((peer) => broker.image.broker(peer)?.isFenced === false)
      .map((peer): Finding => {
        const what = `Broker ${nodeId} does not reach broker ${peer}`
        return { code: 'peer-down', subject: { broker: peer }, what, toldAfterMs: PEER_DOWN_MS }
      }),
  ]
}

function damageFindings(broker: Broker): Finding[] {
  const { nodeId } = broker.identity
  const topics = Map.groupBy(broker.damaged(), ({ topic }) => topic)
  return [...topics].slice(0, SUBJECTS_MAX).map(([topic, damaged]) => {
    const partitions = damaged.map(({ partition }) => partition)
    const [{ offset, nextReadableOffset, isLastCopy }] = damaged
    const first = partitions.length > 1 ? ' in the first' : ''
    const where = `${first} at offset ${offset}; it can be read again from ${nextReadableOffset}`
    const closed = isLastCopy ? '. It has no other replica, and takes no new records' : ''
    return {
      code: 'damaged',
      subject: {
        ...{ broker: nodeId, topic, partitions: partitions.slice(0, PARTITIONS_NAMED_MAX), offset: nextReadableOffset },
      },
      what: `Broker ${nodeId} has damaged records in ${partitionsText(partitions)} of ${topic},${where}${closed}`,
    }
  })
}

function diskFindings(broker: Broker): Finding[] {
  const { disk } = broker.status
  const { nodeId } = broker.identity
  const { freeBytes, totalBytes, freeBytesMin, freeBytesAgain, isLow, level } = disk
  if (level === 'ok') return []
  const room = `${mib(freeBytes)} of ${mib(totalBytes)} free`
  const what = isLow
    ? `Broker ${nodeId} takes no new records: ${room}, and it takes them again above ${Math.ceil(freeBytesAgain / MIB)} MiB`
    : `The disk of broker ${nodeId} is nearly full: ${room}; below ${mib(freeBytesMin)} it takes no new records`
  return [{ code: isLow ? 'disk-refusing' : 'disk-low', subject: { broker: nodeId }, what }]
}

async function archiveFindings(broker: Broker): Promise<Finding[]> {
  const { status } = broker.archives
  const subject = { broker: broker.identity.nodeId }
  const code = 'archive-stuck'
  if (await broker.archives.lacksStorage()) {
    const what = `Broker ${subject.broker} leads topics that are archived, and was started without --archive`
    return [{ code, subject, what }]
  }
  if (status === null) return []
  const { problem, ownership, pending, address } = status
  if (ownership !== null) {
    const why = ownership === 'foreign' ? 'another cluster writes there' : 'what was there is gone'
    return [{ code, subject, what: `Broker ${subject.broker} copies nothing to ${address}: ${why}` }]
  }
  if (problem !== null && broker.nowMs() - problem.sinceMs > ARCHIVE_AWAY_MS) {
    const what = `Broker ${subject.broker} cannot use ${address}: ${problem.why}`
    return [{ code, subject, what, sinceMs: problem.sinceMs }]
  }
  if (pending.oldestMs < ARCHIVE_WAITS_MS) return []
  const what = `Broker ${subject.broker} has ${mib(pending.bytes)} that wait for ${address}`
  return [{ code, subject, what, sinceMs: broker.nowMs() - pending.oldestMs }]
}

function hostFindings(nodeId: number, host: HostFacts, nowMs: number): Finding[] {
  const { isJitOn, syncMs, openDescriptors, descriptorsMax, connections, connectionsMax } = host
  const { budgets, certificateEndsAt } = host
  const subject = { broker: nodeId }
  const findings: Finding[] = []
  if (!isJitOn) findings.push({ code: 'jit-off', subject, what: `Broker ${nodeId} runs without compiling its code` })
  if (syncMs > SYNC_MS_MAX) {
    const what = `The disk of broker ${nodeId} takes up to ${Math.round(syncMs)} ms to make a write durable`
    findings.push({ code: 'sync-slow', subject, what })
  }
  if (openDescriptors > descriptorsMax * DESCRIPTORS_SHARE_MAX) {
    const what = `Broker ${nodeId} has ${openDescriptors} of ${descriptorsMax} file descriptors open`
    findings.push({ code: 'descriptors-low', subject, what })
  } else if (connections > connectionsMax * CONNECTIONS_SHARE_MAX) {
    const what =
      `Broker ${nodeId} has ${connections} connections open, of ${connectionsMax} that its ${descriptorsMax} file ` +
      'descriptors allow'
    findings.push({ code: 'descriptors-low', subject, what })
  }
  for (const { pool, usedBytes, limitBytes } of budgets) {
    if (usedBytes <= limitBytes * BUDGET_SHARE_MAX || CACHES.has(pool)) continue
    const what = `Broker ${nodeId} has ${mib(usedBytes)} of ${mib(limitBytes)} in use for ${pool}`
    findings.push({ code: 'budget-full', subject, what })
  }
  if (certificateEndsAt !== null && certificateEndsAt < nowMs + CERTIFICATE_MS) {
    const code = certificateEndsAt < nowMs ? 'certificate-expired' : 'certificate-expires'
    const days = Math.floor(Math.abs(certificateEndsAt - nowMs) / DAY_MS)
    const when = certificateEndsAt < nowMs ? `ended ${days} days ago` : `ends in ${days} days`
    findings.push({ code, subject, what: `The TLS certificate of broker ${nodeId} ${when}` })
  }
  return findings
}

function mib(bytes: number): string {
  return `${Math.floor(bytes / MIB)} MiB`
}
