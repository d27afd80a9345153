// Counts lost records by reading acknowledged records back from the cluster. Each check rereads the most recent
// records, so it also detects a record that was readable before a failover and is missing afterwards.

export interface AuditedRecord {
  readonly offset: number
  readonly id: number
}

/** Reads a partition from `offset` to its end. Resolves to null if the partition is currently unavailable. */
export type LossAuditPartitionReader = (partition: number, offset: number) => Promise<readonly AuditedRecord[] | null>

const REREAD_RECORDS_PER_PARTITION = 500

export class LossAudit {
  acknowledgedCount = 0
  /** Number of acknowledged records that the checks have read back at the expected offsets. */
  readBackCount = 0
  readonly #recent = new Map<number, (AuditedRecord & { isReadBack: boolean })[]>()
  readonly #lost = new Set<number>()

  get lostCount(): number {
    return this.#lost.size
  }

  acknowledge(partition: number, record: AuditedRecord): void {
    this.acknowledgedCount++
    const recent = this.#recent.get(partition) ?? []
    this.#recent.set(partition, recent)
    recent.push({ ...record, isReadBack: false })
  }

  async check(read: LossAuditPartitionReader): Promise<void> {
    for (const [partition, recent] of this.#recent) {
      // Copy the list first, because a record that is acknowledged during the read may be missing from the read's
      // result.
      const expected = [...recent]
      const found = await read(partition, Math.min(...expected.map(({ offset }) => offset)))
      if (found === null) continue
      const ids = new Map(found.map(({ offset, id }) => [offset, id]))
      for (const record of expected) {
        if (ids.get(record.offset) !== record.id) {
          this.#lost.add(record.id)
          continue
        }
        this.#lost.delete(record.id)
        if (!record.isReadBack) this.readBackCount++
        record.isReadBack = true
      }
      recent.splice(0, Math.max(0, expected.length - REREAD_RECORDS_PER_PARTITION))
    }
  }
}
