// Prints the batches of a backup as the lines that `naru produce --format record` accepts.

import { BackupError, type readStoredTopic } from '../../../core/services/backup/index.ts'
import { bunCodec } from '../../host/index.ts'
import { ByteWriter, RecordsJsonWriter } from '../../wire/index.ts'
import { printRecords, formatRecordCount, warn } from '../output.ts'
import { HeaderFitter } from './header-fitter.ts'

const PRINT_BYTES = 1024 * 1024
const LINE_OPTIONS = {
  form: 'ndjson-records',
  keepsBytes: true,
  topic: null,
  untilOffset: Infinity,
  recordsMax: Infinity,
  bytesMax: Infinity,
  recordsBefore: 0,
  wantedTags: null,
  inflatedBytesMax: Infinity,
} as const

/** Resolves to the number of printed records. */
export async function printStoredRecords(batches: ReturnType<typeof readStoredTopic>): Promise<number> {
  const writer = new RecordsJsonWriter(bunCodec)
  const out = new ByteWriter()
  const fitter = new HeaderFitter()
  let count = 0
  for await (const { copy, batch } of batches) {
    const options = { ...LINE_OPTIONS, partition: copy.partition, fromOffset: copy.startOffset }
    let result = writer.write(out, batch, options)
    if (result.largeBatch !== null)
      result = writer.write(out, batch, { ...options, inflated: await writer.inflate(result.largeBatch) })
    if (result.corruptUntilOffset >= 0)
      throw new BackupError(
        `the batch before offset ${result.corruptUntilOffset} of partition ${copy.partition} cannot be decoded`,
        'damaged',
      )
    count += result.recordCount
    if (out.length < PRINT_BYTES) continue
    await printRecords(fitter.fit(out.view()))
    out.length = 0
  }
  await printRecords(fitter.fit(out.view()))
  const { shortenedCount, oversizedCount, repeatingCount } = fitter
  if (shortenedCount > 0)
    warn(
      `omitted some of the broker's own headers from ${formatRecordCount(shortenedCount)}, to stay within the limits on headers`,
    )
  if (oversizedCount > 0)
    warn(
      `naru produce will reject the headers of ${formatRecordCount(oversizedCount)}. Shorten them, or use naru backup restore`,
    )
  if (repeatingCount > 0)
    warn(
      `naru produce keeps only the last value of a repeated header in ${formatRecordCount(repeatingCount)}. ` +
        'To keep all, use naru backup restore',
    )
  return count
}
