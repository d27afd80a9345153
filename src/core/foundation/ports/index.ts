export { type ArchiveStorage, ArchiveError, type ListedObject } from './archive.ts'
export type { Clock } from './clock.ts'
export type { Codec } from './codec.ts'
export { type CronEvaluator, NO_CRON_EVALUATOR } from './cron-times.ts'
export { type Disk, DiskError, type DiskFile } from './disk.ts'
export {
  LOG_EVENT_CATALOGUE,
  TIMELINE_EVENTS,
  type EventFields,
  type EventLevel,
  type EventLogger,
  type EventSink,
  createEventLogger,
} from './events.ts'
export type { Counter, Histogram, Meter, MetricLabels } from './meter.ts'
export {
  BACKLOG_MESSAGE_BYTES,
  type PeerChannelName,
  NO_PEER_NETWORK,
  type Peer,
  PEER_MESSAGE_BYTES_MAX,
  type PeerListener,
  InvalidPeerMessageError,
  type PeerNetwork,
  type PeerMessageSubject,
  PEER_MESSAGE_SUBJECTS,
} from './peers.ts'
export { NO_PUSH_SENDER, type PushRequest, type PushResult, type PushSender } from './push-sender.ts'
export type { Random } from './random.ts'
export { RequestChannel, type RequestFormat } from './request-channel.ts'
