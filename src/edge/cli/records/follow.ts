// `naru consume --follow`: prints one record per line as records arrive, over any available transport. If the broker
// becomes unavailable, it reconnects and resumes after the last printed record. It exits when the reader closes
// standard output.
//
// Lines use the HTTP formats `value` and `record`. JSON values are printed exactly as stored, so that numbers keep
// their precision.

import {
  type ConsumedRecord,
  Consumer,
  type ConsumerOptions,
  NaruError,
  type RecordBatch,
} from '../../../client/index.ts'
import { CommandError, UsageError, onStdoutClosed, printRecords, warn } from '../output.ts'
import { type ApiClient, exitCodeForStatus } from '../api-client.ts'

export interface FollowOptions {
  readonly from: string
  readonly format: string
  readonly tags?: string
  readonly recordKey?: readonly string[]
  readonly partition?: string
  readonly isolation: string
  /** How many records to print. Infinity means no limit. */
  readonly limit: number
}

/** The unparsed text of a stored JSON value. */
class JsonText {
  constructor(readonly text: string) {}
}

export async function followTopic(topic: string, remote: ApiClient, options: FollowOptions): Promise<void> {
  const { from, format, tags, limit } = options
  const partition = options.partition === undefined ? null : Number(options.partition)
  if (partition !== null && !(partition >= 0 && Number.isInteger(partition))) {
    throw new UsageError('--partition must be a non-negative integer')
  }
  // Fail immediately on a mistyped broker or topic. After this call succeeds, connection failures are retried.
  await remote.call('GET', `/v1/topics/${encodeURIComponent(topic)}`)
  let isWaiting = false
  const consumer: Consumer = createConsumer({
    brokers: remote.bases,
    ...(remote.keySource && { key: remote.keySource }),
    topics: topic,
    from,
    parse: (json) => new JsonText(json),
    ...(partition === null ? null : { partition }),
    ...(tags === undefined ? null : { tags: tags.split(',') }),
    ...(options.recordKey === undefined ? null : { recordKeys: options.recordKey }),
    isolation: options.isolation === 'uncommitted' ? 'uncommitted' : 'committed',
    onReset: ({ partition: of, from: gone, to }) =>
      warn(
        from === 'state'
          ? `the printed state of partition ${of ?? '?'} may include deleted keys. Run the command again to read the current state`
          : `records ${gone ?? '?'} to ${to ?? '?'} of partition ${of ?? '?'} no longer exist; skipping them`,
      ),
    onWarning: ({ message }) => consumer.connections === 0 && warn(message),
    onInterrupted: () => {
      if (!isWaiting && consumer.connections > 0)
        warn(`lost the connection to ${remote.bases.join(' or ')}; reconnecting`)
      isWaiting = true
    },
  })
  let left = limit
  const unwatch = onStdoutClosed(() => void consumer.close())
  try {
    for await (const { records } of consumer.batches()) {
      isWaiting = false
      await printRecords(formatLines(records.slice(0, left), format))
      left -= records.length
      if (left <= 0) return
    }
  } catch (error) {
    throw error instanceof NaruError
      ? new CommandError(error.problem?.detail ?? error.message, exitCodeForStatus(error.problem?.status))
      : error
  } finally {
    unwatch()
  }
}

function createConsumer(options: ConsumerOptions): Consumer {
  try {
    return new Consumer(options)
  } catch (error) {
    throw error instanceof TypeError ? new CommandError(error.message) : error
  }
}

/** Joins a batch into one string, so that it is printed with a single write. */
function formatLines(records: RecordBatch['records'], format: string): string {
  let lines = ''
  for (const record of records) lines += `${format === 'value' ? valueLine(record) : recordLine(record)}\n`
  return lines
}

/** Formats a value as a JSON line. A non-JSON value is wrapped as Base64, and a tombstone becomes `null`. */
function valueLine({ value }: ConsumedRecord): string {
  if (value instanceof JsonText) return value.text
  return value instanceof Uint8Array ? `{"valueBase64":"${value.toBase64()}"}` : 'null'
}

/** Formats a record as a JSON line. Uses string concatenation to preserve the stored text of a JSON value. */
function recordLine({
  partition,
  offset,
  timestamp,
  appendedAt,
  key,
  value,
  tombstone,
  headers,
  tags,
}: ConsumedRecord): string {
  let line = `{"partition":${partition},"offset":${offset},"timestamp":${timestamp},"appendedAt":${appendedAt}`
  if (typeof key === 'string') line += `,"key":${JSON.stringify(key)}`
  else if (key !== undefined) line += `,"keyBase64":"${key.toBase64()}"`
  if (value instanceof JsonText) line += `,"value":${value.text}`
  else if (value instanceof Uint8Array) line += `,"valueBase64":"${value.toBase64()}"`
  if (tombstone === true) line += ',"tombstone":true'
  if (headers !== undefined) line += `,"headers":${JSON.stringify(headers)}`
  if (tags !== undefined) line += `,"tags":${JSON.stringify(tags)}`
  return `${line}}`
}
