export { ReplicaRepairManager, type ReplicaVerification } from './repairs.ts'
export { Scrubber, type ScrubSettings } from './scrubber.ts'
