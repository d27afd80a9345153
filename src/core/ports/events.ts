// The catalogue of all events that a broker can log. Logging an event that is not listed, or with a different level or
// fields, is a compile error. Event names are public API, because operators search and alert on them. Brokers serve
// this table at /docs/reference/events.
//
// An event never contains a payload, a key or a secret.

export type EventLevel = 'info' | 'warn' | 'error'

interface EventKind {
  readonly level: EventLevel
  /** Describes the event and any action that the operator should take. */
  readonly means: string
  /** Space-separated field names. */
  readonly fields: string
}

const kindsOf =
  <Level extends EventLevel>(level: Level) =>
  <Fields extends string = ''>(means: string, fields = '' as Fields) => ({ level, means, fields })

const info = kindsOf('info')
const warn = kindsOf('warn')
const error = kindsOf('error')

export const EVENTS = {
  // --- Startup and shutdown ---
  starting: info(
    'The broker locked its data directory and is starting. `settings` lists the non-default settings.',
    'version settings',
  ),
  'broker-ready': info(
    'The broker opened its partition logs and loaded the cluster metadata.',
    'leaderEpoch topics partitions',
  ),
  listening: info('The broker is accepting requests at `url`.', 'url port'),
  stopping: info('The broker received a shutdown signal and is transferring its partition leaderships.', 'signal'),
  stopped: info('The broker flushed all data to disk and is exiting.'),
  halt: error(
    'The broker exited after a fatal error, because continuing could acknowledge records that are not stored. ' +
      'Restart it, and include this log line in a bug report.',
    'why error',
  ),
  'unclean-start': warn(
    'The host crashed or lost power while the broker was running. The broker verifies each log from its last ' +
      'fsync onward.',
    'why',
  ),
  'data-folder-tightened': info(
    'Files in the data directory were accessible to other users. The broker restricted their permissions.',
    'tightened',
  ),
  'data-folder-open': warn(
    'The broker could not restrict the permissions of files in the data directory because another user owns ' +
      'them. Change their owner to the user that runs the broker.',
    'refused why',
  ),
  'clock-jumped': warn(
    'The system clock jumped forward or backward by `byMs`. Record timestamps ignore the jump until the clock ' +
      'has been stable for `believedInMs`.',
    'byMs believedInMs',
  ),
  'clock-followed': info(
    'The system clock has been stable since it jumped. Record timestamps follow it again.',
    'byMs',
  ),

  // --- Requests and access ---
  request: info(
    'A request completed. Logged only if --access-log selects the request.',
    'requestId operation path status code ms principal',
  ),
  'request-failed': error(
    'A request failed with status 500 because of an internal error. Include this log line in a bug report.',
    'requestId error',
  ),
  'traces-lost': warn(
    'The collector at --otlp-endpoint is unreachable or rejects traces, so they are dropped. Logged once per ' +
      'outage.',
    'collector why',
  ),
  'push-failed': error(
    'A WebSocket or event stream failed because of an internal error. Include this log line in a bug report.',
    'error',
  ),
  'open-to-everyone': warn(
    'Authentication is off and the broker listens on a non-loopback address. Any client that can reach the ' +
      'port has full access. See /docs/manual/security.',
    'host why',
  ),
  'keys-in-clear': warn(
    'Clients send API keys over unencrypted connections. Set --tls-cert and --tls-key, or use a reverse proxy ' +
      'that terminates TLS.',
    'host why',
  ),
  'access-still-open': warn(
    '--admin-key-file is set, but this existing cluster still accepts requests without an API key. Enable ' +
      'authentication with PUT /v1/access.',
    'why',
  ),
  'tls-reloaded': info('The broker reloaded its TLS certificate.', 'notAfter'),
  'tls-not-reloaded': error(
    'The new TLS certificate could not be loaded. The broker continues to use the previous one.',
    'why',
  ),
  'admin-key-reloaded': info('The broker reloaded the admin key. The previous key is no longer valid.'),
  'admin-key-not-reloaded': error('The admin key file could not be reloaded. The previous key remains valid.', 'why'),
  'issuers-reloaded': info('The broker reloaded the trusted JWT issuers from --jwt-file.'),
  'issuers-not-reloaded': error(
    'The file in --jwt-file could not be reloaded. The previous JWT issuers remain trusted.',
    'why',
  ),

  // --- Other brokers ---
  'cluster-formed': info(
    'The data directory was empty and no cluster was found, so this broker created one.',
    'clusterId',
  ),
  'cluster-joining': info('The data directory was empty, and this broker is joining an existing cluster.', 'clusterId'),
  'seed-ignored': warn(
    'A seed belongs to another cluster. This broker ignores it and connects to the brokers that it already knows.',
    'seed why',
  ),
  'replacement-required': error(
    'This broker ID is registered with another data directory, so this broker waits. If that directory is lost, run ' +
      'the command in the event. Otherwise restart the broker with that directory or with another --node-id.',
    'nodeId command',
  ),
  'join-waiting': warn(
    'The seed broker is unreachable or cannot accept this broker into the cluster yet. This broker keeps retrying.',
    'seed why',
  ),
  'join-refused': error(
    'The seed broker rejected the request to join its cluster. Fix the problem described in `why`. This broker ' +
      'keeps retrying.',
    'seed why',
  ),
  'peer-up': info('A connection to another broker was established.', 'nodeId'),
  'peer-down': info('The connection to another broker closed.', 'nodeId why'),
  'peer-not-reached': warn('Another broker is unreachable. This broker keeps retrying.', 'who reason'),
  'peer-refused': error(
    'The handshake with another broker was rejected. `reason` names the mismatch in cluster secret, address or ' +
      'version.',
    'who reason',
  ),
  'peer-twice': error(
    'Two processes use the same broker identity. Stop the one that was started from a copy of the data directory.',
    'who reason',
  ),
  'peer-handshake-refused': warn(
    'Connections to /v1/peer failed to authenticate with the cluster secret. One line summarizes `count` attempts.',
    'from reason why count',
  ),
  'peer-message-refused': error(
    'Another broker sent an invalid message. Check that both brokers run compatible versions.',
    'nodeId subject why refused',
  ),
  'peers-not-kept': warn(
    'The addresses of the other brokers could not be saved to disk. The broker must rediscover them after a ' +
      'restart.',
    'error',
  ),
  'cluster-secret-missing': error(
    'The data directory belongs to a multi-broker cluster, but --cluster-secret-file is not set. This broker ' +
      'cannot connect to the others until you restart it with that setting.',
    'others why mend',
  ),
  'cluster-secret-exposed': warn(
    'Every user of this machine can access the cluster secret file. Run `chmod o= FILE`, or set `defaultMode: 0440` on ' +
      'the Kubernetes volume.',
    'file',
  ),
  'cluster-secret-reloaded': info('The broker reloaded the cluster secret file.'),
  'cluster-secret-not-reloaded': error(
    'The cluster secret file could not be reloaded. The previous secret remains valid.',
    'why',
  ),
  'broker-dead': warn(
    'Another broker refuses connections and is considered dead. Its partitions fail over immediately.',
    'nodeId why',
  ),

  // --- Metadata ---
  'waiting-for-controller': warn(
    'This broker is waiting to register with a controller. Run `naru cluster status` to see which brokers are ' +
      'down.',
    'why',
  ),
  'metadata-rolled-back': warn(
    'The data directory is a copy or was restored to an earlier state. The broker does not vote until a controller has updated its ' +
      'metadata or all other voters are reachable, so start the other brokers. If the folder was only moved after its last use and ' +
      'another voter cannot be started, stop the broker and delete metadata/origin. If the other brokers are lost, run ' +
      'naru cluster recover-quorum.',
    'evidence lastIndex',
  ),
  'metadata-caught-up': info(
    'A broker whose data directory was copied or rolled back has the current metadata and may vote again.',
    'lastIndex',
  ),
  'voters-changed': info('A broker was added to or removed from the voters of the metadata quorum.', 'nodeId change'),
  'feature-level-raised': info(
    'The feature level of the cluster was raised from `was` to `featureLevel`.',
    'featureLevel was',
  ),
  'identity-copy-restored': warn(
    'One of the two copies of the identity file in the data directory was corrupt and has been rewritten. ' +
      'Check the disk.',
    'file',
  ),
  'vote-copy-restored': warn(
    "One of the two copies of this broker's Raft vote was corrupt and has been rewritten. Check the disk.",
    'path',
  ),
  'snapshot-damaged': error(
    'A metadata snapshot is corrupt and was skipped. The broker loads an earlier snapshot or fetches one ' +
      'from another broker. Check the disk.',
    'path',
  ),
  'snapshot-received-damaged': warn(
    'A metadata snapshot received from another broker was corrupt. The broker requests it again.',
    'index term',
  ),
  'command-failed': error(
    'A change to metadata or coordinator state failed because of an internal error and was not applied. ' +
      'Include this log line in a bug report.',
    'topic partition why',
  ),

  // --- Disk and write-ahead journal ---
  'disk-space': warn(
    'Free disk space is low, or too low to accept new records. See the runbooks disk-low and disk-refusing.',
    'from to freeBytes totalBytes',
  ),
  'disk-space-back': info('Free disk space is back to normal.', 'from to freeBytes totalBytes'),
  'journal-off': warn(
    'There is not enough disk space for the write-ahead journal. The broker fsyncs each partition log ' +
      'separately, which is slower but equally durable.',
    'halfBytes freeBytes',
  ),
  'journal-replayed': info(
    'The broker replayed the write-ahead journal to restore writes that had not reached the partition logs.',
    'files bytes',
  ),
  'journal-damaged': error(
    'The write-ahead journal lost entries that had been fsynced. The broker verifies the affected logs in ' +
      'full. Check the disk.',
    'missingEntries readableEntries files',
  ),

  // --- Partition logs ---
  'log-damaged': error(
    'Stored records from `offset` up to `nextReadableOffset` are corrupt (checksum mismatch). See the runbook ' +
      'damaged.',
    'path offset nextReadableOffset detail',
  ),
  'log-repaired': warn(
    'Corrupt batches were replaced with intact copies from the broker in `source`. Check the disk.',
    'topic partition path offset endOffset bytes source',
  ),
  'log-repair-failed': warn(
    'Corrupt batches could not be repaired yet. The broker keeps retrying. Start the brokers in `unreachable`, if any.',
    'topic partition offset unreachable',
  ),
  'scrub-completed': info('The background scrub verified every local replica.', 'replicas bytes corruptReplicas ms'),
  'log-offline': error(
    'A partition log could not be opened, so this broker does not serve the partition. See the runbook damaged.',
    'path detail',
  ),
  'log-tail-cut': warn(
    'Recovery truncated an incomplete write at the end of a partition log. If `droppedBatches` is above 0, intact ' +
      'batches followed the invalid bytes, and the broker first checks whether another replica has them.',
    'folder endOffset droppedBatches droppedBytes why',
  ),
  'log-tail-kept': info(
    'Recovery found intact records after the last fsync of a partition log and retained them.',
    'folder fromOffset endOffset',
  ),
  'log-mark-lost': error(
    'The recovery checkpoint of a partition log is missing or corrupt, so the broker verifies the entire log. ' +
      'Check the disk.',
    'folder why',
  ),
  'log-epochs-rebuilt': warn(
    'The leader epoch history of a partition log was missing or inconsistent and has been rebuilt from the ' +
      'records.',
    'folder wasWhole',
  ),
  'log-check-progress': info(
    'The broker is verifying a partition log. The partition becomes available when verification finishes.',
    'folder checkedBytes',
  ),
  'log-no-space': warn(
    'A write to a partition log was rejected because the disk is full. Free some disk space.',
    'folder endOffset',
  ),
  'log-clock-ahead': warn(
    'A partition log has timestamps that are `aheadMs` ahead of the system clock. New timestamps continue ' +
      'from the latest one, and no records expire early.',
    'folder aheadMs',
  ),
  'log-compacted': info(
    'A partition log was compacted: records superseded by a newer record with the same key were removed.',
    'folder end upTo bytesBefore bytesAfter ms',
  ),
  'log-not-compacted': warn(
    'Compaction of a partition log failed and will be retried. `end` contains the reason.',
    'folder end upTo bytesBefore bytesAfter ms',
  ),

  // --- Partitions and replicas ---
  'topic-not-opened': warn(
    'There is not enough disk space to open all partitions of a topic. The broker keeps retrying.',
    'topicId openCount why',
  ),
  'stray-topic-folder': warn(
    'A topic directory does not belong to any topic in the cluster. The broker moved it to `folder`. Inspect ' +
      'it, and delete it if you do not need it.',
    'folder',
  ),
  'folder-not-removed': error(
    'The directory of a deleted or reassigned replica could not be removed. The broker retries at its next start.',
    'folder why',
  ),
  'replica-renewing': warn(
    'A local replica is corrupt and is being rebuilt from the partition leader. Check the disk.',
    'topicId partition why',
  ),
  'replica-renewed': info(
    'A corrupt replica was rebuilt from the partition leader and is in sync again.',
    'topicId partition',
  ),
  'replica-answer-refused': warn(
    'A follower on this broker received an invalid fetch response from the partition leader. The follower retries.',
    'topicId partition why',
  ),
  'data-folder-rolled-back': warn(
    'The data directory of this broker is older than the one it last ran on, for example a restored backup. The ' +
      'broker catches up from the other replicas. Partitions without another replica have lost their newest records.',
    'nodeId',
  ),
  'leader-waits': warn(
    'This broker was elected partition leader after an unclean stop or a restore, and is waiting for replicas ' +
      'that may have a longer log. Start the brokers listed in `waitsFor`. If they are lost, run `naru cluster ' +
      'recover` for this broker.',
    'topic partition from waitsFor',
  ),
  'leader-lacks-records': warn(
    'After an unclean stop or a restore, a follower has a longer log than this broker, which was elected ' +
      'partition leader. Leadership moves to that follower.',
    'topic partition from longest',
  ),
  'committed-records-set-aside': warn(
    'An operator accepted the loss of committed records that the partition leader does not have. This replica ' +
      'copied them to the file `path` in its data directory before truncating its log. The broker never deletes that file.',
    'folder from highWatermark path',
  ),
  'transaction-end-lost': warn(
    'A partition lost a transaction marker in a power loss or an unclean leader election. The commit or abort ' +
      'marker has been written again.',
    'topicId partition producerId producerEpoch fate',
  ),
  'leader-lacks-committed-records': error(
    'The partition leader is missing committed records, after an unclean election or data loss. This replica ' +
      'may have the only copy, so it stops replicating instead of truncating its log.',
    'folder offset highWatermark',
  ),
  'partition-recovered': warn(
    'An operator forced an unclean leader election. Acknowledged records from offset `lostFrom` onward may be ' +
      'lost and must be produced again.',
    'topic partition lostFrom',
  ),
  'partition-stale-epoch': error(
    'The partition log has a newer leader epoch than the cluster metadata, so this broker does not serve the ' +
      'partition. Either recent metadata was lost or the directory is a copy.',
    'folder leaderEpoch latestEpoch',
  ),
  'place-failed': error(
    'A fetch or produce request forwarded between brokers failed because of an internal error. Include this ' +
      'log line in a bug report.',
    'error',
  ),
  'producer-state-unreadable': error(
    'The producer state of a partition could not be read. The partition rejects writes until a retry succeeds.',
    'folder why',
  ),
  'producer-state-lost': error(
    'A partition lost the producer state for its older records. If a producer retries one of those records, it ' +
      'is stored as a duplicate.',
    'path fromOffset startOffset',
  ),
  'producer-snapshot-unwritable': warn(
    'A producer state snapshot could not be written. The next start replays more of the partition log.',
    'path why',
  ),
  'producer-snapshot-unreadable': warn(
    'A producer state snapshot is corrupt. The broker rebuilds the state from the partition log.',
    'path',
  ),

  // --- Groups, queues, schedules and transactions ---
  'groups-unreadable': error(
    'A partition of __groups is unreadable, so the consumer groups stored in it are offline. See the runbook ' +
      'damaged.',
    'topic partition why',
  ),
  'machine-snapshot-unreadable': warn(
    'A snapshot of the scheduler state is corrupt or incomplete. The broker replays the entire log instead.',
    'path',
  ),
  'machine-snapshot-failed': warn(
    'A snapshot of the scheduler state could not be written. A failover of delayed-record delivery to this ' +
      'broker will take longer.',
    'folder why',
  ),
  'queues-unreadable': error(
    'A partition of __queues is unreadable, so the queues stored in it are offline. See the runbook damaged.',
    'topic partition why',
  ),
  'transactions-unreadable': error(
    'A partition of __transactions is unreadable, so the transactions stored in it are offline. See the ' +
      'runbook damaged.',
    'topic partition why',
  ),
  'schedules-unreadable': error(
    'A partition of __schedules is unreadable, so the delayed records and schedules stored in it are offline. ' +
      'See the runbook damaged.',
    'topic partition why',
  ),
  'archive-unreadable': error(
    'The archive metadata of some partitions is unreadable, so their archived records are unavailable. See the ' +
      'runbook damaged.',
    'topic partition why',
  ),
  'dead-letters-failed': error(
    'Dead records of a queue could not be copied to the dead-letter topic because of an internal error. ' +
      'Include this log line in a bug report.',
    'queue why',
  ),
  'dead-letter-refused': warn(
    'The dead-letter topic rejected a record. The record remains in the queue in the dead state.',
    'topic partition offset why',
  ),
  'dead-letter-gone': warn(
    'Records were deleted from their source topic before they could be copied to the dead-letter topic. ' +
      'Increase the retention of the source topic.',
    'topic partition offset count',
  ),
  'delivery-failed': error(
    'Delivery of delayed records failed because of an internal error. Include this log line in a bug report.',
    'topicId why',
  ),
  'schedule-failed': error(
    'A recurring schedule failed to run because of an internal error. Include this log line in a bug report.',
    'schedule why',
  ),
  'schedule-without-topic': warn(
    'A recurring schedule was due, but its topic no longer exists. The record was dropped.',
    'schedule topic',
  ),
  'schedule-refused': warn(
    'A recurring schedule was due, but its topic rejected the record. The topic was recreated with ' +
      'incompatible settings.',
    'schedule topic why',
  ),
  'scheduled-unreadable': error(
    'A delayed record is due but could not be read. The broker retries later. See the runbook damaged.',
    'topicId place',
  ),

  // --- Archive ---
  'archive-available': info('The archive storage is available again.', 'archive'),
  'archive-unavailable': warn(
    'Requests to the archive storage are failing. See the runbook archive-stuck.',
    'archive code why',
  ),
  'archive-not-ours': error(
    'Archiving is suspended because the archive location belongs to another cluster or its contents were ' +
      'deleted. Give each cluster its own location.',
    'archive why owner',
  ),
  'archive-damaged': error(
    'An archived object is corrupt, and reads skip the affected records. Run `naru archive verify` to check ' +
      'the entire archive.',
    'object offset why',
  ),
} as const satisfies Readonly<Record<string, EventKind>>

export type EventName = keyof typeof EVENTS
type EventValue = string | number | boolean | null
export type EventFields = Readonly<Record<string, EventValue>>

type EventNameAtLevel<Level extends EventLevel> = {
  [Name in EventName]: (typeof EVENTS)[Name]['level'] extends Level ? Name : never
}[EventName]
type Words<Text extends string> = Text extends `${infer One} ${infer Rest}` ? One | Words<Rest> : Text
type FieldsOf<Name extends EventName> = Readonly<Record<Words<(typeof EVENTS)[Name]['fields']>, EventValue>>
type LogEventFunction<Level extends EventLevel> = <Name extends EventNameAtLevel<Level>>(
  event: Name,
  fields?: FieldsOf<Name>,
) => void

export interface Events {
  readonly info: LogEventFunction<'info'>
  readonly warn: LogEventFunction<'warn'>
  readonly error: LogEventFunction<'error'>
}

/** Receives each logged event and writes it to the output. */
export type EventSink = (level: EventLevel, event: string, fields: EventFields) => void

export function createEventLogger(sink: EventSink): Events {
  const at =
    (level: EventLevel) =>
    (event: string, fields: EventFields = {}): void =>
      sink(level, event, fields)
  return { info: at('info'), warn: at('warn'), error: at('error') }
}
