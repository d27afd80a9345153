// The meta section lies between a batch's header and its records. It is never compressed, so the broker can read it
// without touching payloads.
//
//   entry: u8 type · u8 flags (1 critical) · u16 zero · u32 length · payload
//   1 tags          u8 tag count · { u8 length · UTF-8 }… · one mask of ⌈tag count ÷ 8⌉ bytes per record, in order
//   2 idempotency   16 B key hash · u32 firstOrdinal · u32 partitionCount · u64 digest          (32 bytes)
//   3 deleteHorizon i64 ms: the time from which compaction may remove the batch's tombstones    (8 bytes)
//   4 ttl           u64 ms: how long after `appendedAt` the records are visible to readers      (8 bytes)
//   5 headers       shared by all records (shared-headers.ts). Not critical, so older versions ignore it
//   6 jobResults    empty: a queue stored the records as job results. Not critical
//   7 recordKeys    u32 partitionCount · u64 digest · a 16 B key hash per offset. Not critical, so older clients skip it
//   8 cleaned       sparse cleaning removed records: a bit per offset up to the last remaining record. Not critical
//
// An ordinal is a record's index among its request's records for this partition. The digest is a rolling hash of those
// records, through the last one in this batch. `partitionCount` is the topic's partition count when the key was first
// used, and a retry is routed with it.
//
// The delete horizon is written when compaction first processes the tombstones, by which time the records that they
// delete are gone. A critical entry of unknown type was written by a newer version and must be rejected, never skipped.

import { limits, readI64, readU16, readU32, readU64, writeU32, writeU64 } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import { BATCH_HEADER_BYTES, batchBytesOf, metaBytesOf } from '../batch/batch.ts'
import { type BatchValidationError, batchStructureError, batchVersionError } from '../batch/batch-error.ts'
import { validateSharedHeaders } from './shared-headers.ts'
import type { TagTable } from './tag-table.ts'

export const MetaEntryType = {
  tags: 1,
  idempotency: 2,
  deleteHorizon: 3,
  ttl: 4,
  headers: 5,
  jobResults: 6,
  recordKeys: 7,
  cleaned: 8,
} as const
const MetaFlag = { critical: 1 } as const
export const META_ENTRY_HEADER_BYTES = 8
const IDEMPOTENCY_BYTES = 32
const DELETE_HORIZON_BYTES = 8
const TTL_BYTES = 8
export const KEY_HASH_BYTES = 16
export const RECORD_KEY_HASHES_AT = 12
export const IDEMPOTENCY_ENTRY_BYTES = META_ENTRY_HEADER_BYTES + IDEMPOTENCY_BYTES
export const TTL_ENTRY_BYTES = META_ENTRY_HEADER_BYTES + TTL_BYTES

export interface IdempotencyEntry {
  /** The 16-byte hash of the idempotency key. */
  keyHash: Uint8Array
  firstOrdinal: number
  partitionCount: number
  digest: bigint
}

/** Stands for one `IdempotencyEntry` per record, as if each record were a batch of its own. */
export interface RecordKeysEntry {
  readonly keyHashes: Uint8Array
  readonly partitionCount: number
  readonly digest: bigint
}

const decoder = new TextDecoder('utf-8', { ignoreBOM: true })

/** Returns the size of a meta section. Pass 0 as `ttlMs` if there is no TTL. For `headers`, see shared-headers.ts. */
export function metaSectionBytes(
  tagsBytes: number,
  idempotency: IdempotencyEntry | RecordKeysEntry | undefined,
  ttlMs: number,
  headers: Uint8Array | null,
): number {
  return (
    (tagsBytes === 0 ? 0 : META_ENTRY_HEADER_BYTES + tagsBytes) +
    (idempotency === undefined ? 0 : META_ENTRY_HEADER_BYTES + payloadBytesOf(idempotency)) +
    (ttlMs === 0 ? 0 : TTL_ENTRY_BYTES) +
    (headers === null ? 0 : META_ENTRY_HEADER_BYTES + headers.length)
  )
}

function payloadBytesOf(entry: IdempotencyEntry | RecordKeysEntry): number {
  return 'keyHashes' in entry ? RECORD_KEY_HASHES_AT + entry.keyHashes.length : IDEMPOTENCY_BYTES
}

export function writeMetaSection(
  into: Uint8Array,
  at: number,
  tags: TagTable,
  recordCount: number,
  idempotency: IdempotencyEntry | RecordKeysEntry | undefined,
  ttlMs: number,
  headers: Uint8Array | null,
): void {
  const tagsBytes = tags.bytesFor(recordCount)
  if (tagsBytes > 0) {
    at = writeEntryHeader(into, at, MetaEntryType.tags, tagsBytes)
    tags.write(into, at, recordCount)
    at += tagsBytes
  }
  if (idempotency !== undefined) at = writeKeyEntry(into, at, idempotency)
  if (ttlMs > 0) {
    at = writeEntryHeader(into, at, MetaEntryType.ttl, TTL_BYTES)
    writeU64(into, at, ttlMs)
    at += TTL_BYTES
  }
  if (headers !== null) into.set(headers, writeEntryHeader(into, at, MetaEntryType.headers, headers.length))
}

export function writeKeyEntry(into: Uint8Array, at: number, entry: IdempotencyEntry | RecordKeysEntry): number {
  const bytes = payloadBytesOf(entry)
  const isPerRecord = 'keyHashes' in entry
  at = writeEntryHeader(into, at, isPerRecord ? MetaEntryType.recordKeys : MetaEntryType.idempotency, bytes)
  if (isPerRecord) into.set(entry.keyHashes, at + RECORD_KEY_HASHES_AT)
  else {
    into.set(entry.keyHash, at)
    writeU32(into, at + 16, entry.firstOrdinal)
  }
  const countAt = isPerRecord ? at : at + 20
  writeU32(into, countAt, entry.partitionCount)
  writeU32(into, countAt + 4, Number(entry.digest & 0xffff_ffffn))
  writeU32(into, countAt + 8, Number(entry.digest >> 32n))
  return at + bytes
}

function writeEntryHeader(into: Uint8Array, at: number, type: number, bytes: number): number {
  into[at] = type
  into[at + 1] = flagsOf(type)
  writeU32(into, at + 4, bytes)
  return at + META_ENTRY_HEADER_BYTES
}

const flagsOf = (type: number): number =>
  type === MetaEntryType.headers ||
  type === MetaEntryType.jobResults ||
  type === MetaEntryType.recordKeys ||
  type === MetaEntryType.cleaned
    ? 0
    : MetaFlag.critical

/** Returns the position of the payload of the entry of `type`, or -1. The section must have been validated. */
export function findMetaEntry(bytes: Uint8Array, sectionStart: number, sectionEnd: number, type: number): number {
  let at = sectionStart
  while (at < sectionEnd) {
    if (bytes[at] === type) return at + META_ENTRY_HEADER_BYTES
    at += META_ENTRY_HEADER_BYTES + readU32(bytes, at + 4)
  }
  return -1
}

/** Returns the payload of the entry of `type`, or null if there is none. The section must have been validated. */
export function readMetaEntry(
  bytes: Uint8Array,
  sectionStart: number,
  sectionEnd: number,
  type: number,
): Uint8Array | null {
  const at = findMetaEntry(bytes, sectionStart, sectionEnd, type)
  return at < 0 ? null : bytes.subarray(at, at + readU32(bytes, at - 4))
}

/** Decodes the idempotency entry whose payload starts at `at`. */
export function readIdempotencyEntry(bytes: Uint8Array, at: number): IdempotencyEntry {
  return {
    keyHash: bytes.slice(at, at + 16),
    firstOrdinal: readU32(bytes, at + 16),
    partitionCount: readU32(bytes, at + 20),
    digest: BigInt(readU32(bytes, at + 24)) | (BigInt(readU32(bytes, at + 28)) << 32n),
  }
}

/**
 * Returns the delete horizon, or null if there is none, in which case the tombstones must be retained. The section must
 * have been validated.
 */
export function readDeleteHorizon(bytes: Uint8Array, sectionStart: number, sectionEnd: number): number | null {
  const at = findMetaEntry(bytes, sectionStart, sectionEnd, MetaEntryType.deleteHorizon)
  return at < 0 ? null : readI64(bytes, at)
}

/** Returns the TTL of the batch's records, or 0 if they have none. The batch must have been validated. */
export function ttlMsOf(bytes: Uint8Array, at: number): number {
  const metaBytes = metaBytesOf(bytes, at)
  if (metaBytes === 0) return 0
  const metaAt = at + BATCH_HEADER_BYTES
  const ttl = findMetaEntry(bytes, metaAt, metaAt + metaBytes, MetaEntryType.ttl)
  return ttl < 0 ? 0 : readU64(bytes, ttl)
}

/** Returns true if any of the batches has a TTL. */
export function hasTtl(batches: Uint8Array): boolean {
  for (let at = 0; at < batches.length; at += batchBytesOf(batches, at)) if (ttlMsOf(batches, at) > 0) return true
  return false
}

/**
 * Builds the meta section for the records that `isRetained` selects by ordinal. A non-null `deleteHorizon` replaces the
 * existing one. The record keys are large, and only a log needs them, so they are dropped unless `keepsKeys` is set.
 */
export function filterMetaSection(
  bytes: Uint8Array,
  sectionStart: number,
  sectionEnd: number,
  isRetained: Uint8Array,
  retainedCount: number,
  deleteHorizon: number | null,
  keepsKeys = false,
  erasesTags = false,
): Uint8Array {
  const keysAt = keepsKeys ? -1 : findMetaEntry(bytes, sectionStart, sectionEnd, MetaEntryType.recordKeys)
  const droppedBytes = keysAt < 0 ? 0 : readU32(bytes, keysAt - 4)
  const section = new Uint8Array(
    sectionEnd - sectionStart - droppedBytes + META_ENTRY_HEADER_BYTES + DELETE_HORIZON_BYTES,
  )
  let to = 0
  for (let at = sectionStart; at < sectionEnd;) {
    const end = at + META_ENTRY_HEADER_BYTES + readU32(bytes, at + 4)
    const isReplaced =
      bytes[at] === MetaEntryType.cleaned || (bytes[at] === MetaEntryType.deleteHorizon && deleteHorizon !== null)
    const isNeeded =
      bytes[at] === MetaEntryType.recordKeys ? keepsKeys : retainedCount > 0 || bytes[at] === MetaEntryType.idempotency
    if (bytes[at] === MetaEntryType.tags) {
      const entryStart = to
      if (retainedCount > 0) to = filterTags(bytes, at, end, isRetained, section, to)
      if (retainedCount > 0 && erasesTags) to = eraseUnusedTags(section, entryStart, to)
    } else if (!isReplaced && isNeeded) {
      section.set(bytes.subarray(at, end), to)
      to += end - at
    }
    at = end
  }
  if (deleteHorizon !== null) {
    to = writeEntryHeader(section, to, MetaEntryType.deleteHorizon, DELETE_HORIZON_BYTES)
    writeU64(section, to, deleteHorizon)
    to += DELETE_HORIZON_BYTES
  }
  return section.subarray(0, to)
}

/** Copies the tags entry with its full dictionary, but only the masks of the retained records. */
function filterTags(
  bytes: Uint8Array,
  entryStart: number,
  entryEnd: number,
  isRetained: Uint8Array,
  into: Uint8Array,
  to: number,
): number {
  let at = entryStart + META_ENTRY_HEADER_BYTES
  const tagCount = bytes[at++]
  for (let i = 0; i < tagCount; i++) at += 1 + bytes[at]
  const maskBytes = (tagCount + 7) >> 3
  const payload = to + META_ENTRY_HEADER_BYTES
  into.set(bytes.subarray(entryStart, at), to)
  let end = to + at - entryStart
  for (let ordinal = 0; at < entryEnd; ordinal++, at += maskBytes) {
    if (isRetained[ordinal] === 0) continue
    into.set(bytes.subarray(at, at + maskBytes), end)
    end += maskBytes
  }
  writeU32(into, to + 4, end - payload)
  return end
}

/** Removes the tags that no record has from a tags entry, or the entry if none is left. Returns its new end. */
function eraseUnusedTags(section: Uint8Array, entryStart: number, entryEnd: number): number {
  const payload = entryStart + META_ENTRY_HEADER_BYTES
  const old = section.slice(payload, entryEnd)
  const tags: Uint8Array[] = []
  let masksAt = 1
  while (tags.length < old[0]) tags.push(old.subarray(masksAt, (masksAt += 1 + old[masksAt])))
  const union = new Uint8Array((tags.length + 7) >> 3)
  for (let at = masksAt; at < old.length; at++) union[(at - masksAt) % union.length] |= old[at]
  const used = [...tags.keys()].filter((tag) => (union[tag >> 3] & (1 << (tag & 7))) !== 0)
  if (used.length === tags.length) return entryEnd
  section.fill(0, used.length === 0 ? entryStart : payload, entryEnd)
  if (used.length === 0) return entryStart
  let to = payload
  section[to++] = used.length
  for (const tag of used) {
    section.set(tags[tag], to)
    to += tags[tag].length
  }
  for (let at = masksAt; at < old.length; at += union.length, to += (used.length + 7) >> 3)
    for (let i = 0; i < used.length; i++)
      section[to + (i >> 3)] |= ((old[at + (used[i] >> 3)] >> (used[i] & 7)) & 1) << (i & 7)
  writeU32(section, entryStart + 4, to - payload)
  return to
}

/** Validates a meta section and returns the error or null. `sectionEnd` must be within `bytes`. */
export function validateMetaSection(
  bytes: Uint8Array,
  sectionStart: number,
  sectionEnd: number,
  recordCount: number,
): BatchValidationError | null {
  let at = sectionStart
  let seen = 0
  while (at < sectionEnd) {
    if (at + META_ENTRY_HEADER_BYTES > sectionEnd) return batchStructureError('a metadata entry is truncated')
    const type = bytes[at]
    const flags = bytes[at + 1]
    const payload = at + META_ENTRY_HEADER_BYTES
    const end = payload + readU32(bytes, at + 4)
    if ((flags & ~MetaFlag.critical) !== 0 || readU16(bytes, at + 2) !== 0) {
      return batchVersionError('a metadata entry has unknown flags')
    }
    if (end > sectionEnd) return batchStructureError('a metadata entry extends past the metadata section')
    if (isKnownType(type)) {
      if (flags !== flagsOf(type))
        return batchStructureError(`a metadata entry must ${flags === 0 ? '' : 'not '}be marked critical`)
      if ((seen & (1 << type)) !== 0) return batchStructureError('a metadata entry appears twice')
      seen |= 1 << type
      const error = validateEntry(bytes, type, payload, end, recordCount)
      if (error !== null) return batchStructureError(error)
    } else if ((flags & MetaFlag.critical) !== 0) {
      return batchVersionError(`unknown critical metadata entry type ${type}`)
    }
    at = end
  }
  return null
}

/**
 * Checks that a valid meta section contains only entries that clients may write. Unknown entries are rejected even if
 * they are not marked as critical, because a later version would assume that a broker wrote them.
 */
export function validateClientMetaSection(
  bytes: Uint8Array,
  sectionStart: number,
  sectionEnd: number,
  codec: Codec,
): BatchValidationError | null {
  for (let at = sectionStart; at < sectionEnd; at += META_ENTRY_HEADER_BYTES + readU32(bytes, at + 4)) {
    const type = bytes[at]
    if (!isKnownType(type)) return batchVersionError(`unknown metadata entry type ${type}`)
    if (type === MetaEntryType.idempotency || type === MetaEntryType.recordKeys)
      return batchStructureError('only brokers can write idempotency entries')
    if (type === MetaEntryType.deleteHorizon)
      return batchStructureError('only brokers can write delete horizon entries')
    if (type === MetaEntryType.cleaned) return batchStructureError('only brokers can mark a batch as cleaned')
    // A client may copy the stored batches of a results topic.
    if (type === MetaEntryType.ttl || type === MetaEntryType.jobResults) continue
    const payload = at + META_ENTRY_HEADER_BYTES
    const error =
      type === MetaEntryType.headers
        ? validateSharedHeaders(bytes, payload, payload + readU32(bytes, at + 4), codec)
        : validateTagDictionary(bytes, payload, codec)
    if (error !== null) return batchStructureError(error)
  }
  return null
}

const isKnownType = (type: number): boolean => type >= MetaEntryType.tags && type <= MetaEntryType.cleaned

function validateEntry(bytes: Uint8Array, type: number, at: number, end: number, recordCount: number): string | null {
  if (type === MetaEntryType.tags) return validateTagsEntry(bytes, at, end, recordCount)
  if (type === MetaEntryType.idempotency) {
    return end - at === IDEMPOTENCY_BYTES ? null : 'the idempotency entry has the wrong length'
  }
  if (type === MetaEntryType.recordKeys) {
    // Compaction keeps the keys of the records that it removes.
    const keys = (end - at - RECORD_KEY_HASHES_AT) / KEY_HASH_BYTES
    return Number.isInteger(keys) && keys >= recordCount ? null : 'the record keys entry has the wrong length'
  }
  if (type === MetaEntryType.deleteHorizon) {
    return end - at === DELETE_HORIZON_BYTES ? null : 'the delete horizon entry has the wrong length'
  }
  if (type === MetaEntryType.headers) return validateSharedHeaders(bytes, at, end, null)
  if (type === MetaEntryType.cleaned) return null
  if (type === MetaEntryType.jobResults) return end === at ? null : 'the job results entry is not empty'
  if (end - at !== TTL_BYTES) return 'the ttl entry has the wrong length'
  const ttlMs = readU64(bytes, at)
  return ttlMs > 0 && ttlMs <= limits.TTL_MS_MAX ? null : 'the ttl is out of range'
}

/** Checks that the tags are distinct and valid UTF-8, because they are matched as text. */
function validateTagDictionary(bytes: Uint8Array, at: number, codec: Codec): string | null {
  const seen = new Set<string>()
  for (let left = bytes[at++]; left > 0; left--) {
    const tagBytes = bytes[at++]
    const tag = bytes.subarray(at, at + tagBytes)
    if (!codec.isUtf8(tag)) return 'a tag is not valid UTF-8'
    const text = decoder.decode(tag)
    if (seen.has(text)) return 'a tag appears twice'
    seen.add(text)
    at += tagBytes
  }
  return null
}

function validateTagsEntry(bytes: Uint8Array, at: number, end: number, recordCount: number): string | null {
  if (at >= end) return 'the tags entry is empty'
  const tagCount = bytes[at++]
  if (tagCount === 0 || tagCount > limits.BATCH_TAGS_MAX) return 'the tags entry has an invalid tag count'
  for (let i = 0; i < tagCount; i++) {
    if (at >= end) return 'the tags entry is truncated'
    const tagBytes = bytes[at++]
    if (tagBytes === 0 || tagBytes > limits.TAG_BYTES_MAX || at + tagBytes > end) return 'a tag has an invalid length'
    at += tagBytes
  }
  const maskBytes = (tagCount + 7) >> 3
  if (end - at !== recordCount * maskBytes) return 'the size of the tags entry does not match the record count'
  const spare = maskBytes * 8 - tagCount
  if (spare > 0) {
    for (let last = at + maskBytes - 1; last < end; last += maskBytes) {
      if (bytes[last] >> (8 - spare) !== 0) return 'a tag mask refers to a tag that is not in the tags entry'
    }
  }
  return null
}
