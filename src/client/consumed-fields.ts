// The fields that readers deliver, and that a producer therefore accepts in a record that is sent on.

/** The fields that a consumed record, a job or a pushed job can have. */
export const CONSUMED_FIELDS: ReadonlySet<string> = /* @__PURE__ */ new Set([
  ...[
    'topic',
    'partition',
    'offset',
    'timestamp',
    'appendedAt',
    'key',
    'value',
    'tombstone',
    'headers',
    'tags',
    'ttlMs',
  ],
  ...['receipt', 'leasedUntil', 'attempt', 'isLastAttempt', 'priority', 'redrivenAt', 'queue', 'storesResults'],
  ...['batch', 'report', 'id', 'body', 'trigger'],
])
