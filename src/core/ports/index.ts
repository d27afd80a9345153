export { type Archive, ArchiveError, type ListedObject } from './archive.ts'
export type { Clock } from './clock.ts'
export type { Codec } from './codec.ts'
export { type CronEvaluator, NO_CRON_EVALUATOR } from './cron-times.ts'
export { type Disk, DiskError, type DiskFile } from './disk.ts'
export { EVENTS, type EventFields, type EventLevel, type Events, type EventSink, createEventLogger } from './events.ts'
export type { Counter, Histogram, Meter, MetricLabels } from './meter.ts'
export {
  type PeerChannelName,
  NO_PEERS,
  type Peer,
  PEER_MESSAGE_BYTES_MAX,
  type PeerListener,
  InvalidPeerMessageError,
  type Peers,
  type PeerSubject,
  peerSubjects,
} from './peers.ts'
export type { Random } from './random.ts'
