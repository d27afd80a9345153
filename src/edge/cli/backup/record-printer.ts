// Prints the batches of a backup as the lines that `naru produce --format record` accepts.

import { BackupError, type readStoredTopic } from '../../../core/services/backup/index.ts'
import { bunCodec } from '../../host/index.ts'
import { ByteWriter, RecordsJsonWriter } from '../../wire/index.ts'
import { printRecords } from '../output.ts'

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
    await printRecords(out.view())
    out.length = 0
  }
  await printRecords(out.view())
  return count
}
