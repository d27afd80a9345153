// Every line that a broker writes to its log: this table is the only place where one can be made. An event that is not in it, or is told at
// another level or with other fields, does not compile. Names are an interface to whoever searches or alerts on logs; the page
// /docs/reference/events of a broker shows this table.
//
// A line never carries a payload, a key or a secret.

export type EventLevel = 'info' | 'warn' | 'error'

interface EventKind {
  readonly level: EventLevel
  /** What happened, and what to do where something is to be done. */
  readonly means: string
  /** Names, with a space between. */
  readonly fields: string
}

const kindsOf =
  <Level extends EventLevel>(level: Level) =>
  <Fields extends string = ''>(means: string, fields = '' as Fields) => ({ level, means, fields })

const info = kindsOf('info')
const warn = kindsOf('warn')
const error = kindsOf('error')

export const EVENTS = {
  // --- start and end ---
  starting: info(
    'The process has the data folder. Settings are those that differ from the defaults.',
    'version settings',
  ),
  'broker-ready': info('The logs are open and the metadata is known.', 'leaderEpoch topics partitions'),
  listening: info('Requests are taken at this address.', 'url port'),
  stopping: info('The process was asked to end, and hands its leads over.', 'signal'),
  stopped: info('Everything is on disk, and the process ends.'),
  halt: error(
    'The process ended itself: after a mistake of this kind going on could acknowledge records that are not stored. Start it ' +
      'again, and report the line.',
    'why error',
  ),
  'unclean-start': warn(
    'The machine went down while this broker ran. Logs are checked from their last sync on.',
    'why',
  ),
  'data-folder-tightened': info(
    'Files of the data folder could be read by other users, and no longer can.',
    'tightened',
  ),
  'data-folder-open': warn(
    'Files of the data folder belong to another user: make them those of the broker.',
    'refused why',
  ),
  'clock-jumped': warn(
    'The wall clock was set, ahead or back. Records keep the time they would have had until it has stayed so for a while.',
    'byMs believedInMs',
  ),
  'clock-followed': info('The wall clock has stayed as it was set, and times follow it.', 'byMs'),

  // --- requests and access ---
  request: info('A request has ended: told with --access-log.', 'requestId operation path status code ms principal'),
  'request-failed': error(
    'A request ended with a mistake of the broker and was answered 500. Report the line.',
    'requestId error',
  ),
  'traces-lost': warn(
    'The collector of --otlp-endpoint does not take traces. They are lost, and told again when it has taken some.',
    'collector why',
  ),
  'push-failed': error('A connection ended by a mistake of the broker. Report the line.', 'error'),
  'open-to-everyone': warn(
    'No key is asked for, and other machines reach the port: see Security in the README.',
    'host why',
  ),
  'keys-in-clear': warn('Keys travel without TLS: serve with --tls-cert, or behind a proxy that does.', 'host why'),
  'access-still-open': warn('The cluster was used without keys, and goes on so until access is closed.', 'why'),
  'tls-reloaded': info('A renewed certificate is served.', 'notAfter'),
  'tls-not-reloaded': error('A new certificate cannot be used, and the one before is still served.', 'why'),
  'admin-key-reloaded': info('Another admin key is good, and the one before is not.'),
  'admin-key-not-reloaded': error('The file of the admin key cannot be used. The key before is still good.', 'why'),
  'issuers-reloaded': info('Other issuers of tokens are trusted.'),
  'issuers-not-reloaded': error('The file of issuers cannot be used. Those before are still trusted.', 'why'),

  // --- other brokers ---
  'join-waiting': warn(
    'The broker to join does not answer, or cannot let this one in yet. It is asked again.',
    'seed why',
  ),
  'join-refused': error(
    'The broker to join refuses this one: the reason says what to mend. It is asked again.',
    'seed why',
  ),
  'peer-up': info('There is a link to another broker.', 'nodeId'),
  'peer-down': info('The link to another broker has ended.', 'nodeId why'),
  'peer-not-reached': warn('Another broker does not answer. It is tried again.', 'who reason'),
  'peer-refused': error(
    'Another broker refuses this one, or is refused: the reason says which secret, address or version to mend.',
    'who reason',
  ),
  'peer-twice': error('Two processes run as the same broker. Stop the one that was started from a copy.', 'who reason'),
  'peer-handshake-refused': warn(
    'Connections to /v1/peer that could not prove the secret of the cluster: told once for many.',
    'from reason why count',
  ),
  'peer-message-refused': error(
    'Another broker sent what cannot be taken. Compare the versions of both.',
    'nodeId subject why refused',
  ),
  'peers-not-kept': warn(
    'The addresses of other brokers could not be written down; a restart learns them anew.',
    'error',
  ),
  'cluster-secret-missing': error(
    'The data folder belongs to a cluster, and without its secret no other broker is reached.',
    'others why mend',
  ),
  'cluster-secret-reloaded': info('The file of the cluster’s secret was read anew.'),
  'cluster-secret-not-reloaded': error(
    'The file of the cluster’s secret cannot be used. What it had before is still good.',
    'why',
  ),
  'broker-dead': warn('The process of another broker is gone: its leads go to others at once.', 'nodeId why'),

  // --- metadata ---
  'waiting-for-controller': warn(
    'This broker waits for a controller that takes it in. `naru cluster status` says who is missing.',
    'why',
  ),
  'voters-changed': info('A broker came to vote on the metadata, or no longer does.', 'nodeId change'),
  'feature-level-raised': info('All brokers use what a newer version brought.', 'featureLevel was'),
  'identity-copy-restored': warn(
    'One of two copies of the folder’s identity was damaged and written anew. Check the disk.',
    'file',
  ),
  'vote-copy-restored': warn(
    'One of two copies of this broker’s vote was damaged and written anew. Check the disk.',
    'path',
  ),
  'snapshot-damaged': error(
    'A snapshot of the metadata is damaged and left out: an earlier one is read, or another broker gives one. Check the disk.',
    'path',
  ),
  'snapshot-received-damaged': warn('A snapshot of the metadata came damaged, and is asked for again.', 'index term'),
  'command-failed': error(
    'A change could not be judged because of a mistake of the broker, and was not made. Report the line.',
    'topic partition why',
  ),

  // --- the disk and the journal ---
  'disk-space': warn(
    'The disk came to be low, or too full for new records: see the runbooks disk-low and disk-refusing.',
    'from to freeBytes totalBytes',
  ),
  'disk-space-back': info('There is room on the disk again.', 'from to freeBytes totalBytes'),
  'journal-off': warn(
    'There is no room for the journal, so that each log is synced by itself: slower, and as safe.',
    'halfBytes freeBytes',
  ),
  'journal-replayed': info('After a power loss the journal gave back what logs had not on disk.', 'files bytes'),
  'journal-damaged': error(
    'The journal lost entries that had been synced. The logs they belong to are checked whole. Check the disk.',
    'missingEntries readableEntries files',
  ),

  // --- logs of partitions ---
  'log-damaged': error(
    'Stored records fail their checksum, from one offset to the next that can be read: see the runbook damaged.',
    'path offset nextReadableOffset detail',
  ),
  'log-offline': error(
    'A log cannot be opened, and its partition is not served here: see the runbook damaged.',
    'path detail',
  ),
  'log-tail-cut': warn(
    'The end of a log was half written when the machine went down, and is gone. It had never been acknowledged as synced.',
    'folder endOffset droppedBatches droppedBytes why',
  ),
  'log-tail-kept': info('Whole records were found behind the last sync, and kept.', 'folder fromOffset endOffset'),
  'log-mark-lost': error(
    'It is not known how far a log was on disk, so that all of it is checked. Check the disk.',
    'folder why',
  ),
  'log-epochs-rebuilt': warn(
    'The list of leaders of a log was missing or wrong, and was made anew from its records.',
    'folder wasWhole',
  ),
  'log-check-progress': info('A log is being checked; it is served when that is done.', 'folder checkedBytes'),
  'log-no-space': warn('The disk had no room for records, and they were refused: make room.', 'folder endOffset'),
  'log-clock-ahead': warn(
    'Records of a log were stamped by a clock that was ahead. Its times go on from there, and nothing expires early.',
    'folder aheadMs',
  ),
  'log-compacted': info('Records whose key has a later one were removed.', 'folder end upTo bytesBefore bytesAfter ms'),
  'log-not-compacted': warn(
    'A log could not be compacted, and is tried again. `end` says why.',
    'folder end upTo bytesBefore bytesAfter ms',
  ),

  // --- partitions and their replicas ---
  'topic-not-opened': warn(
    'There is no room to open all partitions of a topic. They are tried again.',
    'topicId openCount why',
  ),
  'stray-topic-folder': warn(
    'A folder belongs to no topic of the cluster, and is left alone. Remove it when you know what it is.',
    'folder',
  ),
  'folder-not-removed': error(
    'The folder of a partition that is no longer here cannot be removed. The next start tries again.',
    'folder why',
  ),
  'replica-renewing': warn(
    'A damaged replica is fetched anew from its leader. Check the disk.',
    'topicId partition why',
  ),
  'replica-renewed': info('A replica was fetched anew, and is in sync.', 'topicId partition'),
  'replica-answer-refused': warn(
    'A leader answered a follower with what cannot be taken. It asks again.',
    'topicId partition why',
  ),
  'leader-waits': warn(
    'This broker is to lead a partition and waits for replicas that may have more of it: start the brokers that `waitsFor` names.',
    'topic partition from waitsFor',
  ),
  'leader-lacks-records': warn(
    'After a power loss another replica has more of a partition than its leader, and comes to lead it.',
    'topic partition from longest',
  ),
  'transaction-end-lost': warn(
    'A partition had lost the end of a transaction, in a power loss or an election by hand, and has been told again how it ended.',
    'topicId partition producerId producerEpoch fate',
  ),
  'leader-lacks-committed-records': error(
    'A leader lacks records that were committed: it was elected by hand, or has lost them. This replica may have the last ' +
      'copy, keeps it, and follows no further.',
    'folder offset highWatermark',
  ),
  'partition-recovered': warn(
    'An operator made a replica lead that may lack acknowledged records. Produce again what came from `lostFrom` on.',
    'topic partition lostFrom',
  ),
  'partition-stale-epoch': error(
    'A partition is to be led in an epoch that its log has passed: the newest metadata was lost, or the folder is a copy. ' +
      'It is not served here.',
    'folder leaderEpoch latestEpoch',
  ),
  'place-failed': error(
    'A read or an append through another broker ended by a mistake of the broker. Report the line.',
    'error',
  ),
  'producer-state-unreadable': error(
    'What a partition remembers of its producers cannot be read. It takes no records until that can be: it is tried again.',
    'folder why',
  ),
  'producer-state-lost': error(
    'What a partition remembered of its producers is gone for older records: a repeat of one of those is stored again.',
    'path fromOffset startOffset',
  ),
  'producer-snapshot-unwritable': warn(
    'What a partition remembers could not be written; its next start reads more.',
    'path why',
  ),
  'producer-snapshot-unreadable': warn(
    'A file of what a partition remembers is damaged; more of the log is read instead.',
    'path',
  ),

  // --- groups, queues, schedules, transactions ---
  'groups-unreadable': error(
    'The groups of one partition of __groups are offline: see the runbook damaged.',
    'topic partition why',
  ),
  'machine-snapshot-unreadable': warn(
    'A file of what is scheduled is damaged, or the power went before it was on disk; the whole log is read instead.',
    'path',
  ),
  'machine-snapshot-failed': warn(
    'What is scheduled could not be saved here; this broker would need longer to take over its delivery.',
    'folder why',
  ),
  'queues-unreadable': error(
    'The queues of one partition of __queues are offline: see the runbook damaged.',
    'topic partition why',
  ),
  'transactions-unreadable': error(
    'The transactions of one partition of __transactions are offline: see the runbook damaged.',
    'topic partition why',
  ),
  'schedules-unreadable': error(
    'What one partition of __schedules delivers later is offline: see the runbook damaged.',
    'topic partition why',
  ),
  'archive-unreadable': error(
    'What is known of the archive is offline for some partitions: see the runbook damaged.',
    'topic partition why',
  ),
  'dead-letters-failed': error(
    'Dead records of a queue could not be copied, because of a mistake of the broker. Report the line.',
    'queue why',
  ),
  'dead-letter-refused': warn(
    'A dead record cannot be copied to its dead-letter topic. It stays with the queue.',
    'topic partition offset why',
  ),
  'dead-letter-gone': warn(
    'Dead records may have no copy in their dead-letter topic: their own topic had dropped them. Keep its records for longer.',
    'topic partition offset count',
  ),
  'delivery-failed': error(
    'Records of a topic could not be delivered later, because of a mistake of the broker. Report the line.',
    'topicId why',
  ),
  'schedule-failed': error(
    'A schedule could not be run because of a mistake of the broker. Report the line.',
    'schedule why',
  ),
  'schedule-without-topic': warn(
    'The topic of a schedule is gone, and so is the record that was due.',
    'schedule topic',
  ),
  'schedule-refused': warn(
    'The topic of a schedule does not take its record, which was due: it was made anew with other settings.',
    'schedule topic why',
  ),
  'scheduled-unreadable': error(
    'A record that is due cannot be read, and is tried again later: see the runbook damaged.',
    'topicId place',
  ),

  // --- the archive ---
  'archive-available': info('The storage of the archive answers again.', 'archive'),
  'archive-unavailable': warn(
    'The storage of the archive does not answer as it should: see the runbook archive-stuck.',
    'archive code why',
  ),
  'archive-not-ours': error(
    'Nothing is written to this storage: another cluster uses it, or what was there is gone. Give each cluster its own.',
    'archive why owner',
  ),
  'archive-damaged': error(
    'An archived object is not as it was written, and is read past. `naru archive verify` reads all.',
    'object offset why',
  ),
} as const satisfies Readonly<Record<string, EventKind>>

export type EventName = keyof typeof EVENTS
type EventValue = string | number | boolean | null
export type EventFields = Readonly<Record<string, EventValue>>

type NamedAt<Level extends EventLevel> = {
  [Name in EventName]: (typeof EVENTS)[Name]['level'] extends Level ? Name : never
}[EventName]
type Words<Text extends string> = Text extends `${infer One} ${infer Rest}` ? One | Words<Rest> : Text
type FieldsOf<Name extends EventName> = Readonly<Record<Words<(typeof EVENTS)[Name]['fields']>, EventValue>>
type Tell<Level extends EventLevel> = <Name extends NamedAt<Level>>(event: Name, fields?: FieldsOf<Name>) => void

export interface Events {
  readonly info: Tell<'info'>
  readonly warn: Tell<'warn'>
  readonly error: Tell<'error'>
}

/** Where lines go. */
export type EventSink = (level: EventLevel, event: string, fields: EventFields) => void

export function eventsInto(sink: EventSink): Events {
  const at =
    (level: EventLevel) =>
    (event: string, fields: EventFields = {}): void =>
      sink(level, event, fields)
  return { info: at('info'), warn: at('warn'), error: at('error') }
}
