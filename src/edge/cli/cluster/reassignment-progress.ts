// Implements `--wait` for `naru cluster drain`, `reassign` and `moves`. Shows the progress of each partition, the copy
// rate and the estimated time left. Reassignments continue in the cluster if the command exits.

import type { ReassignmentsView } from '../../frontends/api/replication/index.ts'
import { formatBytes, CommandError, EXIT_CODES, formatTransferRate, ProgressDisplay, formatTable } from '../output.ts'
import type { ApiClient } from '../api-client.ts'

type Move = ReassignmentsView['reassignments'][number]

interface ReassignmentWaitOptions {
  readonly waitMs: number
  readonly isOf: (move: Move) => boolean
  /** Returns the number of partitions that still have to move, including those whose reassignment has not started. */
  readonly countLeft?: () => Promise<number>
}

const POLL_INTERVAL_MS = 1_000
const BARS_MAX = 10
const BAR_CHARS = 20

/**
 * Waits until the selected reassignments finish. Retries if the broker is unreachable or busy. Throws after `waitMs`.
 */
export async function waitForReassignments(
  remote: ApiClient,
  { waitMs, isOf, countLeft = async () => 0 }: ReassignmentWaitOptions,
): Promise<void> {
  const untilMs = performance.now() + waitMs
  const progress = new ProgressDisplay()
  const pace = new CopyRateEstimator()
  try {
    for (; ; await Bun.sleep(Math.min(POLL_INTERVAL_MS, waitMs))) {
      let why =
        'timed out waiting for the reassignment, which continues in the background. Run naru cluster moves to ' +
        'see its progress.'
      try {
        const moves = (await remote.call<ReassignmentsView>('GET', '/v1/reassignments')).reassignments.filter(isOf)
        const queued = (await countLeft()) - moves.length
        if (moves.length === 0 && queued === 0) return
        const bytesPerS = pace.addSample(moves)
        progress.show(() => formatReassignments(moves, bytesPerS) + (queued > 0 ? `; ${queued} more queued` : ''))
      } catch (error) {
        if (!(error instanceof CommandError) || error.exitCode !== EXIT_CODES.tryAgain) throw error
        why = error.message
      }
      if (performance.now() >= untilMs) throw new CommandError(why, EXIT_CODES.tryAgain)
    }
  } finally {
    progress.end()
  }
}

/**
 * Estimates the copy rate from the decrease in each partition's remaining bytes, so that newly started reassignments do
 * not lower the estimate.
 */
class CopyRateEstimator {
  #left = new Map<string, number | null>()
  #copiedBytes = 0
  #beganMs: number | null = null

  /** Adds a sample and returns the average bytes per second since the first one. Returns null for the first sample. */
  addSample(moves: readonly Move[]): number | null {
    const left = new Map(moves.map((move) => [partitionLabel(move), move.bytesToGo]))
    for (const [name, before] of this.#left) {
      const now = left.has(name) ? (left.get(name) ?? null) : 0
      if (before !== null && now !== null) this.#copiedBytes += before - now
    }
    this.#left = left
    if (this.#beganMs !== null) return (1_000 * Math.max(0, this.#copiedBytes)) / (performance.now() - this.#beganMs)
    this.#beganMs = performance.now()
    return null
  }
}

function formatReassignments(moves: readonly Move[], bytesPerS: number | null): string {
  const leftBytes = moves.reduce((sum, { bytesToGo }) => sum + (bytesToGo ?? 0), 0)
  const isKnown = moves.every(({ bytesToGo }) => bytesToGo !== null)
  const rows = moves.slice(0, BARS_MAX).map((move) => {
    const done = '#'.repeat(Math.floor(((percentCopied(move) ?? 0) * BAR_CHARS) / 100))
    return [partitionLabel(move), `[${done.padEnd(BAR_CHARS, '.')}]`, ...formatReassignmentProgress(move)]
  })
  const pace = bytesPerS === null ? '' : `, ${formatTransferRate(bytesPerS, isKnown ? leftBytes : null)}`
  const sum = `${moves.length} moving, ${isKnown ? '' : 'at least '}${formatBytes(leftBytes)} left${pace}`
  return [...formatTable(['PARTITION', '', 'DONE', 'REMAINING'], rows, 79), sum].join('\n')
}

/** Formats the percentage copied and the bytes remaining. Each is null if the partition leader did not report it. */
export function formatReassignmentProgress(move: Move): [string | null, string | null] {
  const percent = percentCopied(move)
  return [percent === null ? null : `${percent} %`, move.bytesToGo === null ? null : formatBytes(move.bytesToGo)]
}

function percentCopied({ bytes, bytesToGo }: Move): number | null {
  if (bytes === null || bytesToGo === null) return null
  return bytes === 0 ? 100 : Math.floor((100 * Math.max(0, bytes - bytesToGo)) / bytes)
}

function partitionLabel({ topic, partition }: Move): string {
  return `${topic}/${partition}`
}
