// One thing that is wrong: what it is, what it is about, and what was seen. How bad it is and what to do about it stand in the catalogue.

import type { DescribedTransaction } from '../transactions/index.ts'
import type { FindingCode } from './catalogue.ts'

/** What a finding is about; nothing is set where it is the cluster. */
export interface Subject {
  readonly broker?: number
  readonly topic?: string
  /** Some of them, where there are very many. */
  readonly partitions?: readonly number[]
  /** Of the first of them: from where on it can be read again. */
  readonly offset?: number
  readonly group?: string
  readonly queue?: string
  readonly transaction?: Pick<DescribedTransaction, 'coordinator' | 'producerId' | 'producerEpoch'>
}

export interface Finding {
  readonly code: FindingCode
  readonly subject: Subject
  /** What was found, with its numbers. */
  readonly what: string
  /** Replaces the catalogue's advice, if that does not apply to this case. It may use the same placeholders. */
  readonly doNext?: string
  /** For a partition finding: the brokers whose replicas are needed to resolve it. Used to group findings by cause. */
  readonly waitingForBrokers?: readonly number[]
  /** When it began where that is known; otherwise health tells when it was first seen. */
  readonly sinceMs?: number
  /** It may pass by itself, and is told when it has lasted so long. */
  readonly toldAfterMs?: number
}

/** Partitions that one finding names. */
export const PARTITIONS_NAMED_MAX = 100
/** Findings of one code that are told one by one. */
export const SUBJECTS_MAX = 20

/** `partition 3` or `partitions 0, 1, 2, 3, 4 and 7 more`: never a few more, which are named as well. */
export function partitionsText(partitions: readonly number[]): string {
  const named = partitions.slice(0, partitions.length > 10 ? 5 : 10).join(', ')
  if (partitions.length > 10) return `partitions ${named} and ${partitions.length - 5} more`
  return `partition${partitions.length === 1 ? '' : 's'} ${named}`
}
