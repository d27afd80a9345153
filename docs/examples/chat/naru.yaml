topics:
  messages:
    partitions: 1
    # By default, retention would delete each message after seven days.
    config: { writerHeader: 'on', retentionMs: -1 }
  # It is not compacted, because compaction refuses records with a TTL.
  presence:
    partitions: 1
    config: { writerHeader: 'on', keyIndex: 'on', retentionMs: 600000, segmentMs: 600000 }
