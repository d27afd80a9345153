topics:
  shop.payments:
    config: { keep: both }
    queues:
      # Without a limit on attempts, an outage cannot turn a paid order into a failed job.
      charge: { results: shop.results, attemptsMax: 0, leaseMs: 10000 }
  shop.orders:
    config: { keyIndex: 'on', cleanup: compact, tickets: filtered }
  # Compaction keeps only a key's latest record, so jobs have a topic of their own.
  shop.shipments:
    config: { keep: both }
    queues:
      ship:
        push: { url: { env: WAREHOUSE_URL } }
