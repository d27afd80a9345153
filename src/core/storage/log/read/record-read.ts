// Reads the record at one offset. The first read of a large batch maps it, and later reads load only the piece that
// holds their record. If a piece is unreadable, the whole batch is read, which reports any corruption.

import { DiskError } from '../../../foundation/ports/index.ts'
import {
  CompressionCodecId,
  compressionCodecIdOf,
  inflateRecords,
  inflateRecordsAsync,
  needsAsyncInflate,
  type RecordFieldSpans,
  type RecordReader,
} from '../../record/index.ts'
import type { LogContext } from '../log-context.ts'
import type { BatchMap, BatchPiece } from '../pieces/batch-map.ts'
import type { SegmentBatchMaps } from '../pieces/segment-maps.ts'
import type { Segment } from '../segment.ts'
import type { BorrowedLogReadResult } from './log-read.ts'
import type { LogReader } from './log-reader.ts'

const LENT: BorrowedLogReadResult = { kind: 'lent' }
/** A larger read from the device must reserve memory, which the read of the whole batch does. */
const COLD_PIECE_BYTES_MAX = 64 * 1024

/** `head` starts with the header and the meta section of the record's batch. Neither argument may be retained. */
export type RecordVisitor = (record: RecordFieldSpans, head: Uint8Array) => void

interface RecordRead {
  readonly context: LogContext
  readonly logReader: LogReader
  readonly offset: number
  readonly upTo: number
  readonly reader: RecordReader
  readonly visit: RecordVisitor
}

/** The segment that held the offset when the read began, and the maps that it had then. */
interface MappedSegment {
  readonly segment: Segment
  readonly maps: SegmentBatchMaps
}

type Reading = BorrowedLogReadResult | Promise<BorrowedLogReadResult>

/** `segment` holds the offset. Without it, the read neither uses nor builds a map. */
export function readRecordAt(read: RecordRead, segment: Segment | undefined): Reading {
  const pool = read.context.batchMaps
  if (segment === undefined || pool === undefined) return readBatch(read, null)
  const mapped = { segment, maps: segment.batchMapsIn(pool) }
  const map = mapped.maps.find(read.offset)
  return map === null ? readBatch(read, mapped) : readPiece(read, mapped, map)
}

function readPiece(read: RecordRead, mapped: MappedSegment, map: BatchMap): Reading {
  const { codec, commits } = read.context
  const { segment } = mapped
  const piece = map.pieceAt(read.offset)
  if (map.records !== null) return visitPiece(read, map, piece, map.records.subarray(piece.start, piece.end))
  const position = map.position + piece.start
  const length = piece.end - piece.start
  const cached = segment.readCached(position, position + length, null) ?? segment.findPointRead(position, length)
  if (cached === null && !segment.isWarm(position, position + length))
    return length > COLD_PIECE_BYTES_MAX ? readBatch(read, null) : readColdPiece(read, mapped, map, piece)
  const bytes = cached?.subarray(0, length) ?? commits.readBuffer.take(length)
  const isLoaded = cached !== null || readWarm(segment, bytes, position) === length
  return isLoaded && codec.crc32(bytes) === piece.crc32 ? visitPiece(read, map, piece, bytes) : readBatch(read, null)
}

async function readColdPiece(
  read: RecordRead,
  { segment, maps }: MappedSegment,
  map: BatchMap,
  piece: BatchPiece,
): Promise<BorrowedLogReadResult> {
  const { codec, recent } = read.context
  const position = map.position + piece.start
  const bytes = new Uint8Array(piece.end - piece.start)
  await segment.readCold(bytes, position).catch(ignoreDiskError)
  if (codec.crc32(bytes) !== piece.crc32) return readBatch(read, null)
  if (recent !== undefined && !maps.isDropped) segment.cachePointRead(recent, bytes, position)
  return visitPiece(read, map, piece, bytes)
}

/** Returns the number of bytes read, or null after an I/O error. */
function readWarm(segment: Segment, into: Uint8Array, position: number): number | null {
  try {
    return segment.file().read(into, position)
  } catch (error) {
    return ignoreDiskError(error)
  }
}

function ignoreDiskError(error: unknown): null {
  if (error instanceof DiskError) return null
  throw error
}

function readBatch(read: RecordRead, mapped: MappedSegment | null): Reading {
  const { context, logReader, offset, upTo, reader } = read
  let inflating: Promise<BorrowedLogReadResult> | null = null
  const reading = logReader.readBorrowed(offset, upTo, 1, (borrowed, nextOffset): undefined => {
    const end = mapped?.maps.pool.isWorthMapping(borrowed) ? logReader.positionOf(mapped.segment, nextOffset) : null
    const use = (bytes: Uint8Array, records: ReturnType<typeof inflateRecords> | null): BorrowedLogReadResult => {
      if (records !== null && !(records instanceof Uint8Array)) return LENT
      if (!reader.open(bytes, 0, context.codec, records)) return LENT
      if (end !== null) mapped!.maps.add({ bytes, records, position: end - bytes.length })
      return visitRecord(read, bytes)
    }
    if (needsAsyncInflate(borrowed, 0)) {
      const copy = new Uint8Array(borrowed)
      inflating = inflateRecordsAsync(copy, 0, context.codec).then((records) => use(copy, records))
    } else if (compressionCodecIdOf(borrowed, 0) === CompressionCodecId.none) use(borrowed, null)
    else use(borrowed, inflateRecords(borrowed, 0, context.codec))
  })
  return reading instanceof Promise ? reading.then((result) => inflating ?? result) : (inflating ?? reading)
}

function visitPiece(read: RecordRead, { head }: BatchMap, piece: BatchPiece, bytes: Uint8Array): BorrowedLogReadResult {
  read.reader.openPiece(head, bytes, piece.ordinal)
  return visitRecord(read, head)
}

function visitRecord({ offset, reader, visit }: RecordRead, head: Uint8Array): BorrowedLogReadResult {
  reader.skipTo(offset)
  const record = reader.next()
  if (record?.offset === offset) visit(record, head)
  return LENT
}
