// naru produce --idempotency-key: sends all of standard input as one streamed request. The broker answers while it reads, and recognises
// the request when it is repeated under the same key: what was kept the first time is not kept again, and the rest is added. The command
// itself never repeats; that is for the user to do, when it says that the fate of records is unknown.

import { fstatSync } from 'node:fs'
import { bytesText, CommandFailed, paceText, printJson, Progress, sumUp, recordsText } from '../output.ts'
import { Remote, type RemoteOptions } from '../remote.ts'

const STANDARD_INPUT = 0

/** Options of `naru produce` that say how the input is read. */
export interface UploadOptions extends RemoteOptions {
  format: string
  keyPointer?: string
  tagPointer?: string
  /** Milliseconds. */
  ttl?: number
  acks: 'all' | '1' | '0'
  json?: boolean
}

/** One line of the streamed response. */
interface AnswerLine {
  count?: number
  done?: boolean
  problem?: { detail?: string; title?: string; outcome?: string }
}

/** Where lines are sent so that the broker reads them as the options say. `more` are further parameters. */
export function linesPath(topic: string, options: UploadOptions, more: Readonly<Record<string, string>>): string {
  const { format, keyPointer, tagPointer, ttl } = options
  const query = new URLSearchParams({
    ...(format === 'text' ? { split: 'lines' } : format === 'record' ? { format } : null),
    ...(keyPointer === undefined ? null : { keyPointer }),
    ...(tagPointer === undefined ? null : { tagPointer }),
    ...(ttl === undefined ? null : { ttl: `${ttl}ms` }),
    ...more,
  })
  return `/v1/topics/${encodeURIComponent(topic)}/records?${query}`
}

export function linesType({ format }: UploadOptions): string {
  return format === 'text' ? 'application/octet-stream' : 'application/x-ndjson'
}

/** Standard input as the body of a request. `onBytes` hears of every piece of it. */
export function countedInput(onBytes: (count: number) => void): ReadableStream<Uint8Array> {
  return Bun.stdin.stream().pipeThrough(
    new TransformStream<Uint8Array, Uint8Array>({
      transform(chunk, controller) {
        onBytes(chunk.length)
        controller.enqueue(chunk)
      },
    }),
  )
}

/** How much of standard input has been read and how fast; where it is a file, also how long the rest will take. */
export function inputText(readBytes: number, sinceMs: number): string {
  const input = fstatSync(STANDARD_INPUT)
  const bytesPerS = readBytes / ((performance.now() - sinceMs) / 1_000)
  return `${bytesText(readBytes)}  ${paceText(bytesPerS, input.isFile() ? input.size - readBytes : null)}`
}

/** Resolves when the broker has told the end of the request, and throws when it told a problem or broke off. */
export async function upload(topic: string, key: string, options: UploadOptions): Promise<void> {
  const progress = new Progress()
  const started = performance.now()
  let sentBytes = 0
  let kept = 0
  const line = (): string => {
    const seconds = (performance.now() - started) / 1000
    return `${kept} records  ${Math.round(kept / seconds)} records/s  ${inputText(sentBytes, started)}`
  }
  const body = countedInput((count) => {
    sentBytes += count
    progress.show(line)
  })
  const response = await new Remote(options).send(linesPath(topic, options, { acks: options.acks }), {
    method: 'POST',
    body,
    headers: {
      'content-type': linesType(options),
      accept: 'application/x-ndjson',
      'idempotency-key': key,
    },
  })
  let end: AnswerLine | null = null
  for await (const answer of linesOf(response)) {
    if (answer.done === true || answer.problem !== undefined) end = answer
    else kept += answer.count ?? 0
    progress.show(line)
  }
  progress.end()
  if (end === null)
    throw new CommandFailed(
      `the response was interrupted after ${kept} records were stored. Run the command again with the same input ` +
        'and --idempotency-key to store the rest.',
    )
  if (options.json === true) await printJson(end)
  if (end.problem !== undefined) {
    throw new CommandFailed(
      `${end.problem.detail ?? end.problem.title ?? 'request rejected'} (${recordsText(kept)} stored)`,
    )
  }
  if (options.json !== true) sumUp(`${recordsText(end.count ?? kept)} stored in ${topic}`)
}

/** The objects of a response of lines. The blank lines by which a broker shows that it is there are left out. */
async function* linesOf(response: Response): AsyncIterable<AnswerLine> {
  let rest = ''
  const decoder = new TextDecoder()
  for await (const chunk of response.body ?? []) {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split('\n')
    rest = lines.pop() ?? ''
    for (const text of lines) if (text.trim() !== '') yield JSON.parse(text) as AnswerLine
  }
  if (rest.trim() !== '') yield JSON.parse(rest) as AnswerLine
}
