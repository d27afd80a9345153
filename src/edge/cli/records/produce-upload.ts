// naru produce --idempotency-key: sends all of standard input as one streamed request. The broker answers while it reads, and recognises
// the request when it is repeated under the same key: what was kept the first time is not kept again, and the rest is added. The command
// itself never repeats; that is for the user to do, when it says that the fate of records is unknown.

import { bytesText, CommandFailed, printJson, Progress, sumUp } from '../output.ts'
import { Remote, type RemoteOptions } from '../remote.ts'

/** Options of `naru produce` that say how the input is read. */
export interface UploadOptions extends RemoteOptions {
  format: string
  keyPointer?: string
  tagPointer?: string
  /** Milliseconds. */
  ttl?: number
  json?: boolean
}

/** One line of the streamed response. */
interface AnswerLine {
  count?: number
  done?: boolean
  problem?: { detail?: string; title?: string; outcome?: string }
}

/** Resolves when the broker has told the end of the request, and throws when it told a problem or broke off. */
export async function upload(topic: string, key: string, options: UploadOptions): Promise<void> {
  const { format } = options
  const query = new URLSearchParams({
    ...(format === 'text' ? { split: 'lines' } : null),
    ...(format === 'record' ? { format: 'record' } : null),
    ...(options.keyPointer === undefined ? null : { keyPointer: options.keyPointer }),
    ...(options.tagPointer === undefined ? null : { tagPointer: options.tagPointer }),
    ...(options.ttl === undefined ? null : { ttl: `${options.ttl}ms` }),
  })
  const progress = new Progress()
  const started = performance.now()
  let sentBytes = 0
  let kept = 0
  const line = (): string => {
    const seconds = (performance.now() - started) / 1000
    return `${kept} records  ${bytesText(sentBytes)}  ${Math.round(kept / seconds)} records/s`
  }
  const body = Bun.stdin.stream().pipeThrough(
    new TransformStream<Uint8Array, Uint8Array>({
      transform(chunk, controller) {
        sentBytes += chunk.length
        progress.show(line)
        controller.enqueue(chunk)
      },
    }),
  )
  const response = await new Remote(options).send(`/v1/topics/${encodeURIComponent(topic)}/records?${query}`, {
    method: 'POST',
    body,
    headers: {
      'content-type': format === 'text' ? 'application/octet-stream' : 'application/x-ndjson',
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
    throw new CommandFailed(`the answer broke off: ${kept} records are kept, the fate of the rest is unknown`)
  if (options.json === true) await printJson(end)
  if (end.problem !== undefined) {
    throw new CommandFailed(`${end.problem.detail ?? end.problem.title ?? 'refused'} (${kept} records are kept)`)
  }
  if (options.json !== true) sumUp(`${end.count ?? kept} records kept in ${topic}`)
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
