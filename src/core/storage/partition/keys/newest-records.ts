// Selects the records of an indexed log that sparse cleaning must spare, so that no key changes its value.

import type { UnfinishedRecords } from '../../log/index.ts'
import { RecordAttribute, type RecordFieldSpans, ttlMsOf } from '../../record/index.ts'
import type { KeyIndex } from './key-index.ts'

/** Adds every record with a key, unless it is a value that a record below `committedEnd` has replaced or deleted. */
export function sparingNewest(unfinished: UnfinishedRecords, index: KeyIndex, committedEnd: number): UnfinishedRecords {
  const isReplaced = ({ key, keyStart, keyEnd, offset }: RecordFieldSpans): boolean => {
    const newest = index.find(key, keyStart, keyEnd)?.offset
    return newest === undefined ? index.deletionsEnd <= committedEnd : newest > offset && newest < committedEnd
  }
  const has: UnfinishedRecords['has'] = (record, bytes, at, ordinal) => {
    if (unfinished.has(record, bytes, at, ordinal)) return true
    if (record.keyStart < 0) return false
    const mayDelete = (record.attributes & RecordAttribute.tombstone) !== 0 || ttlMsOf(bytes, at) > 0
    return mayDelete || index.state !== 'ready' || !isReplaced(record)
  }
  return { ...unfinished, hasUncounted: true, has }
}
