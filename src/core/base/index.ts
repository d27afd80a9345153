export { assert, BrokenInvariant, unreachable } from './assert.ts'
export { Budget } from './budget.ts'
export {
  concatBytes,
  equalBytes,
  lengthOf,
  readI64,
  readU16,
  readU32,
  readU64,
  writeU16,
  writeU32,
  writeU64,
} from './bytes.ts'
export { isRecoveredClusterId, isRecoveryOf, recoveredClusterId } from './cluster-id.ts'
export { Deque } from './deque.ts'
export { escaped, escapedLines } from './escaped.ts'
export { isInternalName, isName, isTopicId, letters, type TopicId, topicIdOf } from './ids.ts'
export type { Lent, Uses } from './lent.ts'
export * as limits from './limits.ts'
export { type MapWork, PersistentMap } from './persistent-map.ts'
export { isPlanted, type Plant, plant } from './plants.ts'
export { Serial } from './serial.ts'
export { TimingWheel, type TimingWheelHandle } from './timing-wheel.ts'
export type { Ending, TransactionId, TransactionRefusal } from './transaction.ts'
export { readVarint, unzigzag, varintBytes, varintEnd, writeVarint, zigzag } from './varint.ts'
export { inSlices, Slices } from './slices.ts'
