// `naru produce --delay` and `--at`: schedules the lines of standard input for delayed delivery. Each request is stored
// atomically. A request with an unknown outcome ends the command, because a retry could schedule duplicates.

import { limits } from '../../../core/base/index.ts'
import { CommandFailed, printJson, sumUp, recordsText } from '../output.ts'
import { Remote } from '../remote.ts'
import { linesPath, linesType, type UploadOptions } from './produce-upload.ts'

/** Maximum size of a request body. A longer line is sent in its own request. */
const BYTES_MAX = 256 * 1024
const LINES_MAX = limits.SCHEDULED_PER_REQUEST_MAX
const LINE_FEED = 0x0a

export interface LaterOptions extends UploadOptions {
  delay?: string
  at?: string
  scheduleId?: string
}

export async function produceLater(topic: string, options: LaterOptions): Promise<void> {
  const { delay, at, scheduleId } = options
  const path = linesPath(topic, options, {
    ...(delay === undefined ? null : { delay }),
    ...(at === undefined ? null : { at }),
    ...(scheduleId === undefined ? null : { scheduleId }),
  })
  const remote = new Remote(options)
  const headers = { 'content-type': linesType(options) }
  let count = 0
  for await (const body of parts(Bun.stdin.stream())) {
    try {
      const init = { method: 'POST', body, headers }
      const response = await remote.send(path, init)
      count += ((await response.json()) as { count: number }).count
    } catch (error) {
      throw new CommandFailed(
        `${error instanceof Error ? error.message : String(error)} (${recordsText(count)} scheduled before the ` +
          'error)',
      )
    }
  }
  if (options.json === true) return printJson({ done: true, topic, count })
  sumUp(`${recordsText(count)} scheduled for delivery to ${topic}`)
}

/** Splits the input into request bodies of complete lines. */
async function* parts(input: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array<ArrayBuffer>> {
  let held = new Uint8Array(0)
  for await (const chunk of input) {
    const longer = new Uint8Array(held.length + chunk.length)
    longer.set(held)
    longer.set(chunk, held.length)
    held = longer
    for (let end = endOfPart(held); end > 0; end = endOfPart(held)) {
      yield held.slice(0, end)
      held = held.slice(end)
    }
  }
  if (held.length > 0) yield held
}

/** Returns the end position of the next request body, or 0 if more input is needed to complete it. */
function endOfPart(bytes: Uint8Array): number {
  let end = 0
  let lines = 0
  for (let at = bytes.indexOf(LINE_FEED); at >= 0; at = bytes.indexOf(LINE_FEED, at + 1)) {
    if (at >= BYTES_MAX && end > 0) return end
    end = at + 1
    if (++lines === LINES_MAX) return end
  }
  return bytes.length > BYTES_MAX ? end : 0
}
