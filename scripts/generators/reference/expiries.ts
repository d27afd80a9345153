// Every period after which a broker deletes or forgets something that a user stored. The limits page shows this table,
// and test/core/broker/downtime.test.ts must have a test for each row.

export interface Expiry {
  readonly effect: string
  /** Whether the period also runs while the broker is off. Otherwise it starts again with the broker. */
  readonly countsDowntime: boolean
}

export const EXPIRIES = {
  retentionMs: { effect: 'Records are deleted, including job results and dead-letter copies.', countsDowntime: true },
  archiveRetentionMs: { effect: 'Archived records are deleted.', countsDowntime: true },
  deleteRetentionMs: { effect: 'Compaction may remove a tombstone that it has seen before.', countsDowntime: true },
  ttl: { effect: 'The record is no longer delivered.', countsDowntime: true },
  afterMs: { effect: 'A retired partition is removed with its records.', countsDowntime: true },
  idempotencyMs: { effect: 'A repeated write is stored again.', countsDowntime: true },
  sessionMs: { effect: 'A silent member leaves its group. The offsets stay.', countsDowntime: false },
  unusedGroupRetentionMs: { effect: 'A group without members and offsets is deleted.', countsDowntime: true },
  groupIdleMs: {
    effect: 'A group without members and commits is idle. It keeps its offsets, but gives way at `groupsMax`.',
    countsDowntime: true,
  },
  groupIdleGraceMs: {
    effect: 'Records that only an idle group has not read count as finished.',
    countsDowntime: false,
  },
  queueHandoverMs: {
    effect: '`keep` stops holding the jobs of a deleted or changed queue, and the records that a first reader skips.',
    countsDowntime: false,
  },
  firstQueueWaitMs: {
    effect: 'In a new topic, records that only groups have read count as finished.',
    countsDowntime: true,
  },
  restoredQueueWaitMs: {
    effect: 'After a restore from the archive, records that only groups have read count as finished.',
    countsDowntime: true,
  },
  attemptHistoryMsMax: { effect: 'An entry leaves the attempt history. The job stays.', countsDowntime: true },
  scheduledEndedRetentionMs: {
    effect: 'The id of a delivered or cancelled record is forgotten.',
    countsDowntime: true,
  },
  unnamedTransactionRetentionMs: {
    effect: 'The outcome of the transaction is forgotten. Later transactions can displace it sooner.',
    countsDowntime: false,
  },
  namedTransactionRetentionMs: {
    effect: 'The name and the outcome of the transaction are forgotten.',
    countsDowntime: false,
  },
  transactionRequestRetentionMs: { effect: 'A repeated single-request transaction runs again.', countsDowntime: true },
} as const satisfies Record<string, Expiry>
