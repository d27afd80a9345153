// The limits and totals that all key indexes of a broker share.

import { limits } from '../../base/index.ts'
import type { Random } from '../../ports/index.ts'

export class KeyIndexBudget {
  /** The number of keys in all local replicas. */
  keys = 0
  /** The memory of their tables. */
  bytes = 0
  /** The number of records that were read from logs to build or update an index after a start or a truncation. */
  scannedRecords = 0

  /** `random` provides the secrets of the hash functions. */
  constructor(
    readonly random: Pick<Random, 'fill'>,
    readonly keysMax: number = limits.INDEXED_KEYS_MAX,
    readonly partitionKeysMax: number = limits.INDEXED_KEYS_PER_PARTITION_MAX,
  ) {}
}
