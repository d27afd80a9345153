// A finding is one detected problem, with its code, subject and observed values. The catalogue defines its severity and
// remedy.

import type { DescribedTransaction } from '../services/transactions/index.ts'
import type { HealthFindingCode } from './catalogue.ts'

/** The resource that a finding concerns. No field is set if it concerns the entire cluster. */
export interface HealthFindingSubject {
  readonly broker?: number
  readonly topic?: string
  /** The affected partitions, truncated if there are very many. */
  readonly partitions?: readonly number[]
  /** The next readable offset in the first listed partition. */
  readonly offset?: number
  readonly group?: string
  readonly queue?: string
  readonly transaction?: Pick<DescribedTransaction, 'coordinator' | 'producerId' | 'producerEpoch'>
}

export interface HealthFinding {
  readonly code: HealthFindingCode
  readonly subject: HealthFindingSubject
  /** For `limit-near`: the name of the limit. */
  readonly limit?: string
  /** A description of the problem, including the measured values. */
  readonly what: string
  /**
   * Advice that replaces the catalogue's default advice when the default does not apply. It may use the same
   * placeholders as the catalogue.
   */
  readonly doNext?: string
  /** For a partition finding: the brokers whose replicas are needed to resolve it. Used to group findings by cause. */
  readonly waitingForBrokers?: readonly number[]
  /** The time at which the problem began, if known. Defaults to the time at which it was first detected. */
  readonly sinceMs?: number
  /** For a problem that may be transient: how long it must last before it is reported. */
  readonly reportAfterMs?: number
}

/** Maximum number of partitions listed in one finding. */
export const FINDING_PARTITIONS_MAX = 100
/** Maximum number of separate findings with the same code. */
export const FINDINGS_PER_CODE_MAX = 20

/** Describes the problems of one kind with the greatest `harm`. If there are too many, the last finding counts the rest. */
export function reportWorst<Problem>(
  problems: Iterable<Problem>,
  harm: (problem: Problem) => number,
  describe: (problem: Problem) => HealthFinding,
): HealthFinding[] {
  const ranked = Array.from(problems, (problem) => ({ problem, harm: harm(problem) })).sort((a, b) => b.harm - a.harm)
  const findings = ranked.slice(0, FINDINGS_PER_CODE_MAX).map(({ problem }) => describe(problem))
  const omitted = ranked.length - findings.length
  if (omitted === 0) return findings
  const last = findings.pop()!
  return [...findings, { ...last, what: `${last.what}. The report omits ${omitted} more of this kind` }]
}

/**
 * Formats a partition list, such as `partition 3` or `partitions 0, 1, 2, 3, 4 and 7 more`. Lists of up to ten are
 * shown in full.
 */
export function formatPartitionList(partitions: readonly number[]): string {
  const named = partitions.slice(0, partitions.length > 10 ? 5 : 10).join(', ')
  if (partitions.length > 10) return `partitions ${named} and ${partitions.length - 5} more`
  return `partition${partitions.length === 1 ? '' : 's'} ${named}`
}
