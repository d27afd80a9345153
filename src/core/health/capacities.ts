// The limits that state accumulates toward. The notice `limit-near`, its alert, the metrics `naru_limit_*` and the
// limits reference are derived from this table. Memory pools for requests in flight are reported as `budget-full`.

import { limits } from '../foundation/base/index.ts'
import type { Broker } from '../broker/index.ts'
import { revocationShares } from '../cluster/metadata/index.ts'
import type { Partition } from '../storage/partition/index.ts'
import type { CapacityName } from './capacity-names.ts'
import type { HealthFindingSubject } from './finding.ts'

/** The fraction of a limit from which its use is reported. */
export const CAPACITY_NOTICE_SHARE = 0.8

export interface CapacityUse {
  readonly used: number
  readonly max: number
  readonly subject?: HealthFindingSubject
  /** The principal whose share or quota this is. */
  readonly principal?: string
  /** The age at which entries are evicted, if the limit has shortened their lifetime. */
  readonly windowMs?: number | null
  /** Why the broker cannot make room, and the remedy. It is reported at any level of use. */
  readonly obstacle?: { readonly what: string; readonly doNext: string } | null
}

/** What only the edge can count. */
export interface EdgeCounts {
  /** The requests and coordinator calls in flight for the clients of other brokers. */
  readonly requests: number
  readonly calls: number
  readonly searches?: number
  readonly subscriptionConnections?: CapacityUse
  /** The long-lived requests of each principal that has a quota for them. */
  readonly waitingQuotas?: () => Iterable<CapacityUse>
}

export type Capacity = {
  /** What the limit counts, as a plural noun. */
  readonly counts: string
  readonly per: 'cluster' | 'broker' | 'coordinator' | 'topic' | 'partition' | 'group' | 'queue'
  readonly atLimit: string
  readonly remedy: string
} & (
  | { measure(broker: Broker, edge: EdgeCounts): Iterable<CapacityUse> }
  | { measurePartition(partition: Partition, broker: Broker): CapacityUse }
)

/** The limits by their names in `GET /v1/limits`. */
export const CAPACITIES: Readonly<Record<string, Capacity>> = {
  topicsMax: {
    counts: 'topics',
    per: 'cluster',
    atLimit: 'New topics are rejected.',
    remedy: 'Delete unused topics.',
    measure: ({ image }) => [{ used: image.topicCount, max: limits.TOPICS_MAX }],
  },
  erasureFingerprintsMax: {
    counts: 'fingerprints of erased keys',
    per: 'cluster',
    atLimit: 'New erasures are rejected.',
    remedy: 'Wait for earlier erasures to drop their fingerprints, 30 days after their completion.',
    measure: ({ image }) => [
      {
        used: image.erasures.inForce().reduce((sum, { keys }) => sum + keys.length, 0),
        max: limits.ERASURE_FINGERPRINTS_MAX,
      },
    ],
  },
  erasureReceiptsMax: {
    counts: 'erasures that still have their fingerprints',
    per: 'cluster',
    atLimit: 'New erasures are rejected.',
    remedy: 'Erase several keys in one request. An erasure drops its fingerprints 30 days after its completion.',
    measure: ({ image }) => [{ used: image.erasures.inForce().length, max: limits.ERASURE_RECEIPTS_MAX }],
  },
  partitionsMax: {
    counts: 'partition replicas',
    per: 'broker',
    atLimit: 'New topics and partitions are rejected.',
    remedy: 'Raise the limit on file descriptors, add brokers, or delete unused topics.',
    measure: (broker) => [{ used: [...broker.localPartitions()].length, max: broker.partitionsMax }],
  },
  lifetimePartitionsMax: {
    counts: 'current and retired partitions',
    per: 'topic',
    atLimit: 'New partitions are rejected.',
    remedy: 'Resize the topic less often, or move to a new topic.',
    *measure({ image }) {
      for (const { name, nextPartition } of image.topics())
        yield { used: nextPartition, max: limits.LIFETIME_PARTITIONS_MAX, subject: { topic: name } }
    },
  },
  apiKeysMax: {
    counts: 'API keys',
    per: 'cluster',
    atLimit: 'New API keys are rejected.',
    remedy: 'Delete unused keys, and give tickets to browsers.',
    measure: ({ image }) => [{ used: image.access.keys.size, max: limits.API_KEYS_MAX }],
  },
  ticketRevocationsMax: {
    counts: 'users whose tickets were revoked in the current period of 75 minutes',
    per: 'cluster',
    atLimit: 'Revocations of other users are rejected until the next period.',
    remedy: 'Revoke only when a user loses access. To end all tickets of an API key, rotate that key.',
    *measure(broker) {
      for (const { principal, used, max } of revocationShares(broker.image.access.revocations, broker.nowMs()))
        yield { used, max, principal }
    },
  },
  webhooksMax: {
    counts: 'webhooks',
    per: 'cluster',
    atLimit: 'New webhooks are rejected.',
    remedy: 'Delete unused webhooks.',
    measure: ({ image }) => [{ used: image.webhooks.count, max: limits.WEBHOOKS_MAX }],
  },
  webhooksPerTopicMax: {
    counts: 'webhooks',
    per: 'topic',
    atLimit: 'New webhooks are rejected.',
    remedy: 'Delete unused webhooks.',
    *measure({ image }) {
      if (image.webhooks.count === 0) return
      for (const { id, name } of image.topics())
        yield { used: image.webhooks.ofTopic(id).length, max: limits.WEBHOOKS_PER_TOPIC_MAX, subject: { topic: name } }
    },
  },
  queueStateBytesMax: {
    counts: 'bytes of state for leased, retrying and dead jobs',
    per: 'broker',
    atLimit: 'The largest queue leaves further dead jobs to its dead-letter topic, and then delivers no new jobs.',
    remedy: 'Retry, redrive or discard failed jobs, or raise `--queue-state-bytes-max`.',
    measure: ({ queues, budgets }) => [{ used: queues.stateBytes, max: budgets.queueStateBytesMax }],
  },
  jobIdBytesMax: {
    counts: 'bytes for the ids of unfinished jobs',
    per: 'broker',
    atLimit: 'The queue with the most ids rejects lookups, and new jobs that have their own id.',
    remedy: 'Process or purge its backlog, or give the broker more memory.',
    measure: ({ queues, budgets }) => [{ used: queues.idTables.bytes, max: budgets.jobIdBytesMax }],
  },
  overdueBytesMax: {
    counts: 'bytes of unfinished work near or beyond their retention',
    per: 'partition',
    atLimit: 'New records are rejected.',
    remedy:
      'Process or skip the backlog of the queue or group that `naru topic describe` names, or raise the topic setting.',
    measurePartition: ({ heldWork, overdueBytesMax }) => ({
      used: heldWork?.agingBytes ?? 0,
      max: Math.min(overdueBytesMax, Number.MAX_SAFE_INTEGER),
    }),
  },
  queueLeasedMax: {
    counts: 'jobs in flight',
    per: 'partition',
    atLimit: 'The queue delivers no new jobs from the partition.',
    remedy: 'Postpone jobs that are not due instead of holding their leases, or add partitions.',
    *measure({ queues, image }) {
      for (const { topicId, queue, places } of queues.localQueues()) {
        const topic = image.topicById(topicId)?.name
        if (topic === undefined) continue
        for (const { partition, held } of places)
          yield { used: held.leased, max: limits.QUEUE_LEASED_MAX, subject: { topic, queue, partitions: [partition] } }
      }
    },
  },
  queueRateLimitedKeysMax: {
    counts: 'rate-limited keys',
    per: 'queue',
    atLimit: 'The jobs of further keys wait.',
    remedy: 'Raise `ratePerKeyPerS`, or spread the keys over more queues.',
    *measure({ queues, image }) {
      for (const { topicId, queue, count } of queues.rateLimitedKeyCounts()) {
        const topic = image.topicById(topicId)?.name
        if (topic !== undefined)
          yield { used: count, max: limits.QUEUE_RATE_LIMITED_KEYS_MAX, subject: { topic, queue } }
      }
    },
  },
  queueCancelledSpansMax: {
    counts: 'spans of 1,024 offsets with cancelled jobs that the queue has yet to pass',
    per: 'partition',
    atLimit: 'Jobs in further spans cannot be cancelled.',
    remedy: 'Let the workers catch up, or purge the queue.',
    *measure({ queues, image }) {
      for (const coordinator of queues.coordinators.all()) {
        for (const { topicId, queue, partition, count } of coordinator.cancelledSpanCounts()) {
          const topic = image.topicById(topicId)?.name
          if (topic === undefined) continue
          yield {
            used: count,
            max: limits.QUEUE_CANCELLED_SPANS_MAX,
            subject: { topic, queue, partitions: [partition] },
          }
        }
      }
    },
  },
  queueEndingBytesMax: {
    counts: 'bytes that record which jobs left without an acknowledgement',
    per: 'queue',
    atLimit: 'A lookup of the oldest jobs answers `unknown`. No job is affected.',
    remedy:
      'Shorten the retention of the topic, or set `results` on the queue. Below 32 MiB, raise `--queue-state-bytes-max`.',
    *measure({ queues, image }) {
      for (const view of queues.localQueues()) {
        const [topic, state] = [image.topicById(view.topicId)?.name, queues.localQueue(view)]
        if (topic !== undefined && state !== null && state.endingPageBytes > 0)
          yield { used: state.endingPageBytes, max: state.endingPageBytesMax, subject: { topic, queue: view.queue } }
      }
    },
  },
  brokerPushRequestsMax: {
    counts: 'push requests in flight',
    per: 'broker',
    atLimit: 'Each push queue sends one request at a time, or up to eight small ones.',
    remedy: 'Lower the concurrency or the timeout of slow endpoints, or add brokers.',
    measure: ({ queues }) => [{ used: queues.push.usage.requests, max: limits.BROKER_PUSH_REQUESTS_MAX }],
  },
  brokerPushBytesMax: {
    counts: 'bytes in push requests',
    per: 'broker',
    atLimit: 'Each push queue sends one request at a time, or up to eight small ones.',
    remedy: 'Lower the concurrency or the timeout of slow endpoints, or add brokers.',
    measure: ({ queues }) => [{ used: queues.push.usage.bytes, max: queues.push.usage.bytesMax }],
  },
  idempotencyRangesPerPartitionMax: {
    counts: 'idempotency keys',
    per: 'partition',
    atLimit: 'The oldest keys are forgotten before `idempotencyMs` has passed.',
    remedy: 'Lower `idempotencyMs` to the time for which producers retry, or add partitions.',
    measurePartition: (partition) => ({
      used: partition.keyRangeCount,
      max: limits.IDEMPOTENCY_RANGES_PER_PARTITION_MAX,
      windowMs: partition.shortenedIdempotencyMs,
    }),
  },
  idempotencyRangesMax: {
    counts: 'idempotency keys',
    per: 'broker',
    atLimit: 'The topic with the most keys forgets its oldest.',
    remedy: 'Lower `idempotencyMs` of the busiest topics. `GET /v1/topics?stats=true` shows shortened windows.',
    measure: ({ idempotencyRanges, budgets }) => [{ used: idempotencyRanges, max: budgets.idempotencyRangesMax }],
  },
  producersPerPartitionMax: {
    counts: 'producer ids',
    per: 'partition',
    atLimit: 'The producer that has been idle longest is forgotten.',
    remedy: 'Reuse producers, or lower `idempotencyMs`.',
    measurePartition: (partition) => ({ used: partition.producerCount, max: limits.PRODUCERS_PER_PARTITION_MAX }),
  },
  indexedKeysPerPartitionMax: {
    counts: 'indexed keys',
    per: 'partition',
    atLimit: 'New keys are rejected. From 90%, a results topic deletes its oldest results.',
    remedy: 'Delete keys, lower `retentionMs`, or move to a topic with more partitions.',
    measurePartition: ({ keyIndex, shortenedRetentionMs }, { keyIndexTotals }) => ({
      used: keyIndex?.count ?? 0,
      max: keyIndexTotals.partitionKeysMax,
      windowMs: shortenedRetentionMs,
      obstacle: describeBlockedEviction(keyIndex?.evictionBlockedAt ?? null),
    }),
  },
  indexedKeysMax: {
    counts: 'indexed keys',
    per: 'broker',
    atLimit: 'New keys are rejected. From 90%, a results topic deletes its oldest results.',
    remedy: 'Delete keys, lower `retentionMs`, or add brokers.',
    measure: ({ keyIndexTotals }) => [{ used: keyIndexTotals.keys, max: keyIndexTotals.keysMax }],
  },
  indexedKeysSoftMax: {
    counts: 'indexed keys',
    per: 'broker',
    atLimit: 'The broker may run out of memory. From 90%, a results topic deletes its oldest results.',
    remedy: 'Give the broker more memory, delete keys, or lower `retentionMs`.',
    measure: ({ keyIndexTotals: { keys, keysMax, softKeysMax } }) =>
      softKeysMax < keysMax ? [{ used: keys, max: softKeysMax }] : [],
  },
  groupsMax: {
    counts: 'consumer groups in use',
    per: 'broker',
    atLimit: 'New groups are rejected. Before that, each new group replaces the oldest idle one.',
    remedy: 'Delete unused groups. A reader that needs no stored position needs no group.',
    measure: ({ groups }) => [
      {
        used: [...groups.coordinators.all()].reduce((sum, one) => sum + one.groupCount - one.idleGroups().size, 0),
        max: limits.GROUPS_MAX,
      },
    ],
  },
  groupMembersMax: {
    counts: 'members',
    per: 'group',
    atLimit: 'New members are rejected.',
    remedy: 'Run fewer consumers, or use a queue.',
    *measure({ groups }) {
      for (const { name, members } of groups.localGroups())
        yield { used: members.size, max: limits.GROUP_MEMBERS_MAX, subject: { group: name } }
    },
  },
  kafkaCoordinatorBytesMax: {
    counts: 'bytes of Kafka members and assignments',
    per: 'coordinator',
    atLimit: 'Further Kafka consumers cannot join their groups.',
    remedy: 'Run fewer consumers, or subscribe each to fewer topics.',
    measure: ({ groups }) =>
      Array.from(groups.coordinators.all(), (one) => ({
        used: one.classicBytes,
        max: limits.KAFKA_COORDINATOR_BYTES_MAX,
      })),
  },
  pendingOffsetsMax: {
    counts: 'offsets in open transactions',
    per: 'group',
    atLimit: 'Further commits in transactions are rejected.',
    remedy: 'End transactions sooner, or split the group.',
    *measure({ groups }) {
      for (const coordinator of groups.coordinators.all())
        for (const { group, pending: used } of coordinator.transactionCounts())
          yield { used, max: limits.PENDING_OFFSETS_MAX, subject: { group } }
    },
  },
  settledTransactionsMax: {
    counts: 'producer ids of ended transactions',
    per: 'group',
    atLimit: 'The oldest ids are forgotten before 15 minutes have passed, so their late commits are not rejected.',
    remedy: 'Reuse transaction names or omit them.',
    *measure({ groups }) {
      for (const coordinator of groups.coordinators.all())
        for (const { group, settled: used } of coordinator.transactionCounts())
          yield { used, max: limits.SETTLED_TRANSACTIONS_MAX, subject: { group } }
    },
  },
  queuesMax: {
    counts: 'queues',
    per: 'broker',
    atLimit: 'New queues are rejected.',
    remedy: 'Delete unused queues, or add brokers.',
    measure: ({ queues }) => [{ used: queues.count, max: limits.QUEUES_MAX }],
  },
  scheduledMax: {
    counts: 'delayed records',
    per: 'coordinator',
    atLimit: 'New delayed records are rejected.',
    remedy: 'Spread the delayed records over more topics.',
    measure: ({ schedules }) =>
      schedules.machines.map((machine) => ({ used: machine.count, max: limits.SCHEDULED_MAX })),
  },
  delayedCancelledMax: {
    counts: 'delayed jobs that a queue has cancelled',
    per: 'coordinator',
    atLimit: 'Queues cannot cancel further delayed jobs.',
    remedy: 'Give the jobs a `scheduleId`, and cancel their delayed records instead.',
    measure: ({ schedules }) =>
      schedules.machines.map((machine) => ({ used: machine.cancellations.size, max: limits.DELAYED_CANCELLED_MAX })),
  },
  debouncedMax: {
    counts: 'debounce ids',
    per: 'coordinator',
    atLimit: 'Records with a new debounce id are rejected.',
    remedy: 'Shorten the delays, or spread the records over more topics.',
    measure: ({ schedules }) =>
      schedules.machines.map((machine) => ({ used: machine.debouncedCount, max: limits.DEBOUNCED_MAX })),
  },
  scheduledEndedMax: {
    counts: 'ids of delivered or cancelled records',
    per: 'coordinator',
    atLimit: 'The topic with the most ids forgets its oldest before a day has passed.',
    remedy: 'If producers retry for longer than the ids last, spread the records over more topics.',
    *measure({ schedules, image }) {
      for (const { outcomes } of schedules.machines) {
        const use = { used: outcomes.size, max: limits.SCHEDULED_ENDED_MAX }
        const { largestTopic } = outcomes
        const topic = largestTopic === null ? null : image.topicById(largestTopic)
        yield topic === null
          ? use
          : { ...use, subject: { topic: topic.name }, windowMs: schedules.shortenedIdWindowMs(topic.id) }
      }
    },
  },
  cronsMax: {
    counts: 'recurring schedules',
    per: 'coordinator',
    atLimit: 'New schedules are rejected.',
    remedy: 'Delete unused schedules.',
    measure: ({ schedules }) =>
      schedules.machines.map((machine) => ({ used: machine.crons.byName.size, max: limits.CRONS_MAX })),
  },
  transactionsPerCoordinatorMax: {
    counts: 'open transactions',
    per: 'coordinator',
    atLimit: 'New transactions are rejected.',
    remedy: 'End transactions sooner, or lower their timeout.',
    measure: ({ transactions }) =>
      transactions.counts.map(({ open }) => ({ used: open, max: limits.TRANSACTIONS_PER_COORDINATOR_MAX })),
  },
  transactionIdsPerCoordinatorMax: {
    counts: 'transaction producer ids',
    per: 'coordinator',
    atLimit: 'Transactions that need a new id are rejected.',
    remedy: 'Reuse transaction names or omit them, because each name keeps an id for a week.',
    measure: ({ transactions }) =>
      transactions.counts.map(({ ids }) => ({ used: ids, max: limits.TRANSACTION_IDS_PER_COORDINATOR_MAX })),
  },
  transactionRequestsPerCoordinatorMax: {
    counts: 'idempotency keys of transactions',
    per: 'coordinator',
    atLimit: 'The oldest keys are forgotten before a day has passed.',
    remedy: 'Retry promptly, or put more records in each request.',
    measure: (broker) =>
      broker.transactions.counts.map(({ requests, requestsSince }) => ({
        windowMs: requestsSince === undefined ? null : broker.nowMs() - requestsSince,
        used: requests,
        max: limits.TRANSACTION_REQUESTS_PER_COORDINATOR_MAX,
      })),
  },
  transactionsPerPartitionMax: {
    counts: 'open or recently ended transactions',
    per: 'partition',
    atLimit: 'New transactions are rejected until the oldest has been over for 15 minutes.',
    remedy: 'Reuse transaction names or omit them.',
    measurePartition: (partition) => ({
      used: partition.transactionCounts.trackedCount,
      max: limits.TRANSACTIONS_PER_PARTITION_MAX,
    }),
  },
  abortedPerPartitionMax: {
    counts: 'aborted transactions',
    per: 'partition',
    atLimit: 'New transactions are rejected.',
    remedy: 'Lower `retentionMs` or trim the topic, and find out why transactions abort.',
    measurePartition: (partition) => ({
      used: partition.transactionCounts.abortedCount,
      max: limits.ABORTED_PER_PARTITION_MAX,
    }),
  },
  dispatchBacklogBytesMax: {
    counts: 'bytes of records on their way to waiting readers',
    per: 'broker',
    atLimit: 'New records wait in the log, so readers fall behind but lose nothing.',
    remedy: 'Spread the subscribers over more brokers.',
    measure: ({ dispatchBacklogBytes }) => [{ used: dispatchBacklogBytes, max: limits.DISPATCH_BACKLOG_BYTES_MAX }],
  },
  placeReadsMax: {
    counts: 'streaming fetches from one other broker',
    per: 'broker',
    atLimit: 'Further fetches through that broker are rejected.',
    remedy: 'Send fetches to the broker in the `Naru-Leader` header.',
    measure: ({ servedReadCounts }) => servedReadCounts.map((used) => ({ used, max: limits.PLACE_READS_MAX })),
  },
  placePipesMax: {
    counts: 'multi-batch or idempotent produce requests from one other broker',
    per: 'broker',
    atLimit: 'Further such requests through that broker fail with a retryable error.',
    remedy: 'Send records to the broker in the `Naru-Leader` header.',
    measure: ({ servedProduceCounts }) => servedProduceCounts.map((used) => ({ used, max: limits.PLACE_PIPES_MAX })),
  },
  pushConnectionsMax: {
    counts: 'WebSockets and event streams',
    per: 'broker',
    atLimit: 'Further ones are rejected.',
    remedy: 'Raise `--push-connections-max`, or spread the clients over more brokers.',
    measure: (_, { subscriptionConnections }) =>
      subscriptionConnections === undefined ? [] : [subscriptionConnections],
  },
  quotaWaiting: {
    counts: 'WebSockets, streams and waiting requests',
    per: 'broker',
    atLimit: 'Further ones of that principal and of its tickets are rejected.',
    remedy: 'Raise `--quota-waiting`, or the quota `waiting` of the API key, or spread the clients over more brokers.',
    measure: (_, { waitingQuotas }) => waitingQuotas?.() ?? [],
  },
  searchesMax: {
    counts: 'running searches',
    per: 'broker',
    atLimit: 'Further searches fail with a retryable error.',
    remedy: 'Search shorter ranges, or search through other brokers.',
    measure: (_, { searches = 0 }) => [{ used: searches, max: limits.SEARCHES_MAX }],
  },
  backupsRunningMax: {
    counts: 'running backups',
    per: 'broker',
    atLimit: 'Further backups fail.',
    remedy: 'Start a backup only after the previous one has ended.',
    measure: ({ backups }) => [{ used: backups.runningCount, max: limits.BACKUPS_RUNNING_MAX }],
  },
  commandsServedBytesMax: {
    counts: 'bytes of coordinator commands from other brokers',
    per: 'broker',
    atLimit: 'Further commands fail with a retryable error.',
    remedy: 'Send fewer large delayed records at once.',
    measure: ({ servedCommandBytes }) => [{ used: servedCommandBytes, max: limits.COMMANDS_SERVED_BYTES_MAX }],
  },
  forwardedRequestsMax: {
    counts: 'forwarded requests in flight',
    per: 'broker',
    atLimit: 'Further forwarded requests are rejected.',
    remedy: 'Send long polls to the broker in the `Naru-Leader` header.',
    measure: (_, { requests }) => [{ used: requests, max: limits.FORWARDED_REQUESTS_MAX }],
  },
  forwardedCallsMax: {
    counts: 'forwarded coordinator calls in flight',
    per: 'broker',
    atLimit: 'Further calls fail with a retryable error.',
    remedy: 'Run fewer idle workers, or add brokers.',
    measure: (_, { calls }) => [{ used: calls, max: limits.FORWARDED_CALLS_MAX }],
  },
} satisfies Record<CapacityName, Capacity>

function describeBlockedEviction(offset: number | null): NonNullable<CapacityUse['obstacle']> | null {
  if (offset === null) return null
  return {
    what: `Its oldest job results cannot be deleted, because the record at offset ${offset} is not a result`,
    doNext: `Its queues stop at the limit. Copy that record to another topic, and trim the partition before offset ${offset + 1}.`,
  }
}
