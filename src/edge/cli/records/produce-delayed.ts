// `naru produce --delay` and `--at`: schedules the lines of the input for delayed delivery. Each request is stored
// atomically. A request with an unknown outcome ends the command, because a retry could schedule duplicates.

import type { Produced } from '../../../../openapi/client/types.gen.ts'
import { limits } from '../../../core/foundation/base/index.ts'
import { Utf8Transcoder } from '../../wire/index.ts'
import { CommandError, appendOutcomeToError, printJson, printSummary, formatRecordCount } from '../output.ts'
import { ApiClient } from '../api-client.ts'
import { type ProduceInput, reportInputs } from './produce-input.ts'
import { produceLinesPath, linesContentType, type UploadOptions } from './produce-upload.ts'

/** Maximum size of a request body. A longer line is sent in its own request. */
const REQUEST_BYTES_MAX = 256 * 1024
const REQUEST_LINES_MAX = limits.SCHEDULED_PER_REQUEST_MAX
const LINE_FEED = 0x0a

export interface DelayedProduceOptions extends UploadOptions {
  delay?: string
  at?: string
  scheduleId?: string
  debounce?: string
  delayMax?: string
}

export async function produceDelayed(
  topic: string,
  inputs: readonly ProduceInput[],
  options: DelayedProduceOptions,
): Promise<void> {
  const { delay, at, scheduleId, debounce, delayMax } = options
  const path = produceLinesPath(topic, options, {
    ...(delay === undefined ? null : { delay }),
    ...(at === undefined ? null : { at }),
    ...(scheduleId === undefined ? null : { scheduleId }),
    ...(debounce === undefined ? null : { debounce }),
    ...(delayMax === undefined ? null : { delayMax }),
  })
  const remote = new ApiClient(options)
  const headers = { 'content-type': linesContentType(options) }
  let count = 0
  try {
    for (const input of inputs) {
      for await (const body of splitIntoRequests(input.stream())) {
        const response = await remote.send(path, { method: 'POST', body, headers })
        const produced = (await response.json()) as Produced
        count += produced.count
        input.report.addWarnings(produced.warnings)
      }
    }
  } catch (error) {
    throw appendOutcomeToError(error, `${formatRecordCount(count)} scheduled before the error`)
  }
  const reports = reportInputs(inputs, options)
  if (options.json === true) return printJson({ done: true, topic, count, ...reports })
  printSummary(`${formatRecordCount(count)} scheduled for delivery to ${topic}`)
}

/** Splits the input into request bodies of complete lines. */
async function* splitIntoRequests(input: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array<ArrayBuffer>> {
  let buffered = new Uint8Array(0)
  // Convert UTF-16 input before splitting it. After the split, only the first request would contain the byte order
  // mark.
  const transcoder = new Utf8Transcoder(null)
  const toUtf8 = (chunk: Uint8Array, isLast: boolean): Uint8Array => {
    const bytes = transcoder.convert(chunk, isLast)
    if (bytes === null) throw new CommandError(`the input is not valid ${transcoder.encoding}`)
    return bytes
  }
  for await (const encoded of input) {
    const chunk = toUtf8(encoded, false)
    const longer = new Uint8Array(buffered.length + chunk.length)
    longer.set(buffered)
    longer.set(chunk, buffered.length)
    buffered = longer
    for (let end = findRequestEnd(buffered); end > 0; end = findRequestEnd(buffered)) {
      yield buffered.slice(0, end)
      buffered = buffered.slice(end)
    }
  }
  const rest = new Uint8Array(Buffer.concat([buffered, toUtf8(new Uint8Array(0), true)]))
  if (rest.length > 0) yield rest
}

/** Returns the end position of the next request body, or 0 if more input is needed to complete it. */
function findRequestEnd(bytes: Uint8Array): number {
  let end = 0
  let lines = 0
  for (let at = bytes.indexOf(LINE_FEED); at >= 0; at = bytes.indexOf(LINE_FEED, at + 1)) {
    if (at >= REQUEST_BYTES_MAX && end > 0) return end
    end = at + 1
    if (++lines === REQUEST_LINES_MAX) return end
  }
  return bytes.length > REQUEST_BYTES_MAX ? end : 0
}
