// Implements `--wait` for `naru cluster drain`, `reassign` and `moves`. Shows the progress of each partition, the copy
// rate and the estimated time left. Reassignments continue in the cluster if the command exits.

import type { ReassignmentsView } from '../../api/replication/index.ts'
import { bytesText, CommandFailed, EXIT, paceText, Progress, tableText } from '../output.ts'
import type { Remote } from '../remote.ts'

type Move = ReassignmentsView['reassignments'][number]

interface Waiting {
  readonly waitMs: number
  readonly isOf: (move: Move) => boolean
  /** Returns the number of partitions that still have to move, including those whose reassignment has not started. */
  readonly countLeft?: () => Promise<number>
}

const AGAIN_MS = 1_000
const BARS_MAX = 10
const BAR_CHARS = 20

/**
 * Waits until the selected reassignments finish. Retries if the broker is unreachable or busy. Throws after `waitMs`.
 */
export async function moved(remote: Remote, { waitMs, isOf, countLeft = async () => 0 }: Waiting): Promise<void> {
  const untilMs = performance.now() + waitMs
  const progress = new Progress()
  const pace = new Pace()
  try {
    for (; ; await Bun.sleep(Math.min(AGAIN_MS, waitMs))) {
      let why =
        'timed out waiting for the reassignment, which continues in the background. Run naru cluster moves to ' +
        'see its progress.'
      try {
        const moves = (await remote.call<ReassignmentsView>('GET', '/v1/reassignments')).reassignments.filter(isOf)
        const behind = (await countLeft()) - moves.length
        if (moves.length === 0 && behind === 0) return
        const bytesPerS = pace.after(moves)
        progress.show(() => movesText(moves, bytesPerS) + (behind > 0 ? `; ${behind} more queued` : ''))
      } catch (error) {
        if (!(error instanceof CommandFailed) || error.exitCode !== EXIT.tryAgain) throw error
        why = error.message
      }
      if (performance.now() >= untilMs) throw new CommandFailed(why, EXIT.tryAgain)
    }
  } finally {
    progress.end()
  }
}

/**
 * Estimates the copy rate from the decrease in each partition's remaining bytes, so that newly started reassignments do
 * not lower the estimate.
 */
class Pace {
  #left = new Map<string, number | null>()
  #copiedBytes = 0
  #beganMs: number | null = null

  /** Adds a sample and returns the average bytes per second since the first one. Returns null for the first sample. */
  after(moves: readonly Move[]): number | null {
    const left = new Map(moves.map((move) => [nameOf(move), move.bytesToGo]))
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

function movesText(moves: readonly Move[], bytesPerS: number | null): string {
  const leftBytes = moves.reduce((sum, { bytesToGo }) => sum + (bytesToGo ?? 0), 0)
  const isKnown = moves.every(({ bytesToGo }) => bytesToGo !== null)
  const rows = moves.slice(0, BARS_MAX).map((move) => {
    const done = '#'.repeat(Math.floor(((percentOf(move) ?? 0) * BAR_CHARS) / 100))
    return [nameOf(move), `[${done.padEnd(BAR_CHARS, '.')}]`, ...figuresOf(move)]
  })
  const pace = bytesPerS === null ? '' : `, ${paceText(bytesPerS, isKnown ? leftBytes : null)}`
  const sum = `${moves.length} moving, ${isKnown ? '' : 'at least '}${bytesText(leftBytes)} left${pace}`
  return [...tableText(['PARTITION', '', 'DONE', 'REMAINING'], rows, 79), sum].join('\n')
}

/** Formats the percentage copied and the bytes remaining. Each is null if the partition leader did not report it. */
export function figuresOf(move: Move): [string | null, string | null] {
  const percent = percentOf(move)
  return [percent === null ? null : `${percent} %`, move.bytesToGo === null ? null : bytesText(move.bytesToGo)]
}

function percentOf({ bytes, bytesToGo }: Move): number | null {
  if (bytes === null || bytesToGo === null) return null
  return bytes === 0 ? 100 : Math.floor((100 * Math.max(0, bytes - bytesToGo)) / bytes)
}

function nameOf({ topic, partition }: Move): string {
  return `${topic}/${partition}`
}
