// The reference page for the Kafka listener, with the table of its differences from Apache Kafka.

import { TIMESTAMP_TYPE_CHANGES_MAX } from '../../../src/core/cluster/metadata/kafka-topic-fields.ts'
import { APIS } from '../../../src/edge/frontends/kafka/protocol/messages.gen.ts'
import { MAPPED_SETTINGS } from '../../../src/edge/frontends/kafka/requests/topic-settings.ts'
import { inlineCode, joinMarkdownBlocks, markdownTable } from './markdown.ts'

interface KafkaDifference {
  readonly text: string
  /** Matches the lines in which test/e2e/kafka/oracle reports the difference. Without it, the oracle cannot see it. */
  readonly seenAs?: RegExp
}

const DIFFERENCES: Readonly<Record<string, readonly KafkaDifference[]>> = {
  'Missing features': [
    {
      text:
        'Share groups and `group.protocol=streams` fail. ' +
        "So do Kafka's commands for ACLs, quotas, leader elections and aborting a transaction in one partition. Use those of `naru`.",
      seenAs: /^ApiVersions of all requests/,
    },
    { text: 'A fetch session ends with its connection, and only leaders serve fetches.' },
    {
      text: 'SASL offers PLAIN and OAUTHBEARER, even while the broker requires no credentials. It has no SCRAM or Kerberos.',
      seenAs: /^SaslHandshake on an open port/,
    },
    {
      text:
        'There is no `__consumer_offsets` topic, no schema registry, and no record format before version 2. ' +
        'kafka-node 5 needs those formats, so it can neither produce nor consume. ' +
        '`@platformatic/kafka` 1.11 needs newer request versions to consume, and 1.35 works.',
    },
  ],
  Topics: [
    {
      text: 'The names of the internal topics, such as `__groups`, and the prefix `__naru` are reserved.',
      seenAs: /^CreateTopics with an internal name/,
    },
    {
      text: 'Only Kafka clients can set `LogAppendTime`, and `naru export` omits it with a warning. HTTP readers get both times.',
    },
    {
      text:
        'A change of `message.timestamp.type` applies to the records whose append time is later than the change, so the ' +
        `boundary is as exact as the clocks of the brokers. A topic remembers up to ${TIMESTAMP_TYPE_CHANGES_MAX} changes.`,
    },
    {
      text: 'A replication factor above the number of brokers is accepted, and each broker gets one replica.',
      seenAs: /^CreateTopics with more replicas than brokers/,
    },
    {
      text:
        'A value from `--topic-defaults` shows as a setting of the topic, so that MirrorMaker copies it. Declare ' +
        'it in Terraform too.',
    },
    { text: 'A reassignment cannot add a broker that is down, or leave fewer replicas than `min.insync.replicas`.' },
    {
      text:
        'Cancelling a reassignment restores the previous replicas, but a new replica that has caught up is removed only ' +
        'when all previous replicas are in sync. It stays if the broker of a previous replica has left the cluster.',
    },
    {
      text:
        "Settings without [a counterpart](#topic-settings) are ignored, and values are clamped to Naru's ranges. " +
        'The broker logs both as `kafka-settings-adjusted`. Ignored and equivalent values read back as declared. ' +
        'Clamped values and `unclean.leader.election.enable` read back as enforced.',
      seenAs: /^(CreateTopics with a clamped setting: \S+value|DescribeConfigs of all settings)/,
    },
    {
      text:
        'Writes get `POLICY_VIOLATION` if the topic has been resized, has retired partitions, is an SQS FIFO queue, ' +
        'or has a key index and another [partitioner](#partitioners) than the client.',
    },
  ],
  Records: [
    { text: 'Keys, headers, records and batches have [fixed limits](limits.md).', seenAs: /^Produce of a huge key/ },
    {
      text: 'A timestamp may be far in the future. Retention uses the time of the append.',
      seenAs: /^Produce of a future timestamp/,
    },
    {
      text:
        "If a partition lacks a producer's earlier batches, as after a restore or a rejected first batch, " +
        'the next batch gets `NOT_ENOUGH_REPLICAS`, and its retry is accepted.',
      seenAs: /^Produce that skips the first sequence/,
    },
    {
      text: 'A fetch returns new batches without producer ids, which can end at any record. They are uncompressed by default.',
      seenAs: /^Fetch of one byte: \S+\/records\//,
    },
    {
      text: 'The limit `max.message.bytes` applies to each uncompressed record, not to a batch. A value above 10 MiB is lowered to 10 MiB.',
    },
  ],
  Transactions: [
    { text: 'The timeout may be up to one hour.', seenAs: /^InitProducerId with a timeout of an hour/ },
    {
      text:
        'Each API key or JWT subject has its own transactional ids. `forceTerminateTransaction` aborts the ' +
        'transaction of another principal only with the `operate` permission and the default `client.id` of the Java ' +
        'admin client. With another `client.id`, it succeeds but affects only the ids of its own principal.',
    },
    { text: 'With KIP-890, a forgotten transactional id gets `UNKNOWN_PRODUCER_ID`, except in the Java client.' },
    { text: 'A topic with a key index rejects transactions with `POLICY_VIOLATION`.' },
    {
      text:
        'A `read_committed` fetch omits aborted records. A fetch returns a marker only to pass the offsets after ' +
        'its last record.',
    },
    {
      text:
        'DescribeProducers shows an epoch that counts transactions, no coordinator epoch, ' +
        'and the last sequence of an ended transaction.',
      seenAs: /^DescribeProducers .*((producer|coordinator)Epoch is|after an epoch: \S+lastSequence)/,
    },
  ],
  'Groups with `group.protocol=consumer`': [
    { text: 'Such members wait until all classic members have left. Classic members cannot join them.' },
    { text: 'The first member chooses the assignor. Racks are ignored, and the session timeout is always 45 seconds.' },
    { text: 'An empty group has the type `classic`.', seenAs: /^\w+ after the last consumer/ },
    {
      text: 'A heartbeat for an unknown group gets `UNKNOWN_MEMBER_ID`, and each new epoch repeats the assignment.',
      seenAs: /^ConsumerGroupHeartbeat (in an unknown group: \S+ is 25|that releases .*but null)/,
    },
  ],
  'Details of responses': [
    {
      text: 'A malformed batch always gets `INVALID_RECORD`, with the index of the record if it is known.',
      seenAs: /^Produce (with corrupt gzip: \S+errorCode is 87|with a wrong record length: \S+recordErrors)/,
    },
    {
      text: 'The response to an invalid batch has no `logStartOffset`, and that to a duplicate has no `logAppendTimeMs`.',
      seenAs:
        /^Produce ((of a control|of no records|with a wrong|with corrupt|without a).*logStartOffset|of a duplicate.*logAppendTimeMs) is -1/,
    },
    {
      text: 'A partition with an error always has null as its list of aborted transactions.',
      seenAs: /^Fetch of an unknown \w+: \S+abortedTransactions is null/,
    },
    {
      text: 'A new member gets its id first, and then `INCONSISTENT_GROUP_PROTOCOL`.',
      seenAs:
        /^JoinGroup (of another type|with another protocol)(: \/errorCode is 79|: \/memberId|, with its id.*"errorCode":23)/,
    },
    {
      text: 'Authorized operations include only supported operations on resources that exist.',
      seenAs: /^(Describe\w+ with operations: \S+uthorizedOperations|Metadata by name: \S+AuthorizedOperations is -)/,
    },
    {
      text: 'Version 0 of OffsetCommit and OffsetFetch works without ZooKeeper, and that of DescribeConfigs marks defaults.',
      seenAs: /^(Offset\w+ of an old client in version 0|DescribeConfigs of an old client: \S+isDefault is true)/,
    },
    { text: 'DescribeLogDirs omits the size of the volume.', seenAs: /^DescribeLogDirs .*(total|usable)Bytes is -1/ },
  ],
}

export const KAFKA_DIFFERENCES = Object.values(DIFFERENCES).flat()

export function renderKafkaPage(): string {
  return joinMarkdownBlocks(
    '# Kafka protocol',
    'This page lists what the [Kafka listener](../guides/kafka.md) supports.',
    '## Differences from Apache Kafka',
    'A test sends every supported version of every request to a single broker of Apache Kafka and to Naru. It ' +
      'uses Kafka 4.4, and 3.9 for the versions that 4.0 has removed. ' +
      'It fails if the responses differ in a way that is not listed here.',
    ...Object.entries(DIFFERENCES).flatMap(([area, list]) => [
      `### ${area}`,
      list.map(({ text }) => `- ${text}`).join('\n'),
    ]),
    '## Topic settings',
    markdownTable(
      ['Kafka', '[Naru](topic-and-queue-settings.md)'],
      Array.from(MAPPED_SETTINGS, ([name, { key }]) => [inlineCode(name), inlineCode(key)]),
    ),
    'A partition is compacted when half of the bytes in its closed segments are new. A lower ' +
      '`min.cleanable.dirty.ratio` starts a compaction earlier, and a higher one is ignored. Each compaction makes the ' +
      'next backup copy the partition again. An early compaction therefore waits ten seconds for each MiB of the ' +
      'partition (about three hours for 1 GiB), counted from the previous compaction or the start of the broker. To ' +
      'bound how long a deleted value stays, set `max.compaction.lag.ms`. Only Kafka clients can set the ratio, and ' +
      '`naru export` omits it.',
    '## Partitioners',
    'A topic maps keys to partitions with one of these functions. Kafka clients choose partitions themselves, ' +
      'so the topic must follow them.',
    markdownTable(
      ['Partitioner', 'Default of'],
      [
        ['`naru`', 'Naru'],
        ['`murmur2`', 'Java (and so Kafka Connect and Debezium), franz-go, KafkaJS 2, kafka-python and aiokafka'],
        ['`crc32`', 'librdkafka, except for empty keys'],
        ['`fnv1a`', 'Sarama'],
      ],
    ),
    [
      '- Set it with `--partitioner`, the field `partitioner` of a request or manifest, or the Kafka setting ' +
        '`naru.partitioner`. Omitting it later changes nothing. `naru serve --kafka-partitioner` sets it for the ' +
        'topics that Kafka clients create.',
      '- kafka-go distributes keys round-robin by default. Give it `Murmur2Balancer`.',
      '- TypeScript producers follow a change within `metadataMs`.',
      '- A change moves no stored record, so the keys that HTTP clients wrote lose their order. It needs ' +
        '`keyIndex=off`, but the same request can turn the index on.',
      '- A topic with a key index rejects a key in the wrong partition. Any other stores it, and reports the ' +
        'notice `kafka-key-order`.',
      '- As in Kafka, adding partitions moves most keys, unless the partitioner is `naru`.',
    ].join('\n'),
    '## librdkafka',
    'librdkafka counts a restarted broker as down until it opens a new connection. If it then loses its last ' +
      'connection, it reports that all brokers are down and bootstraps again. In version 2.16, a consumer can ' +
      '[deadlock](https://github.com/confluentinc/librdkafka/issues/5476) without an error if it is connecting to a ' +
      'new leader at that moment. A [stopping broker](../operations/running.md) therefore keeps a connection open ' +
      'for a second after it has named the leaders. That does not help if connecting takes longer, if `--drain-ms` ' +
      'is short, or in a crash. To rule out this cause, set `metadata.recovery.strategy=none` in the consumer. A ' +
      'paused, backlogged or idle client can report that all brokers are down during a rolling restart, and then ' +
      'reconnects by itself.',
    'Set `metadata.recovery.strategy=none` in a transactional producer of librdkafka 2.16, which can otherwise' +
      ' hang after all brokers were down. ' +
      'Also give its `send_offsets_to_transaction` a timeout, and create a new producer if it expires. The call ' +
      'can hang if the producer sent no ' +
      "offsets in the 15 seconds after its group's coordinator stopped.",
    '## Requests',
    markdownTable(
      ['Request', 'Oldest version', 'Newest version'],
      Object.entries(APIS).map(([api, { versionMin, versionMax }]) => [api, String(versionMin), String(versionMax)]),
    ),
  )
}
