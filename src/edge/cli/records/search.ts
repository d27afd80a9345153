// `naru consume --search`: searches a topic on the broker and prints the matches in record format. Each request scans
// part of the topic, and the next resumes from its cursor.

import { CommandError, UsageError, printRecords, ProgressDisplay } from '../output.ts'
import { type ApiClient, exitCodeForStatus } from '../api-client.ts'

interface SearchOptions {
  /** Search terms as given on the command line: `key=…`, `contains=…` or `/pointer=…`. */
  readonly terms: readonly string[]
  readonly from: string
  /** Additional query parameters sent with every request. */
  readonly query: Readonly<Record<string, string>>
  readonly limit: number
}

interface SearchProgress {
  readonly scannedRecords: number
  readonly leftRecords: number
  readonly cursor: string
}

/** A response line that reports progress, completion or an error instead of a record. */
interface StatusLine {
  readonly progress?: SearchProgress
  readonly done?: SearchProgress & { readonly isComplete: boolean }
  readonly problem?: { readonly detail: string; readonly status: number }
}

const STATUS_LINE_PATTERN = /^\{"(?:progress|done|problem)":/
const MATCHES_MAX = 10_000

export async function searchTopic(
  topic: string,
  remote: ApiClient,
  { terms, from, query, limit }: SearchOptions,
  onRecords = (lines: readonly string[]): Promise<void> | void =>
    printRecords(lines.map((line) => `${line}\n`).join('')),
): Promise<void> {
  const params = { ...query, ...parseSearchTerms(terms) }
  const progress = new ProgressDisplay()
  let position: Record<string, string> = { from }
  for (let left = limit; left > 0;) {
    const all = new URLSearchParams({ ...params, ...position, limit: String(Math.min(left, MATCHES_MAX)) })
    const response = await remote.send(`/v1/topics/${encodeURIComponent(topic)}/search?${all}`, { method: 'GET' })
    let last: StatusLine = {}
    for await (const lines of readCompleteLines(response)) {
      const records = lines.filter((line) => !STATUS_LINE_PATTERN.test(line))
      left -= records.length
      progress.end()
      await onRecords(records)
      last = JSON.parse(lines.findLast((line) => STATUS_LINE_PATTERN.test(line)) ?? '{}') as StatusLine
      const at = last.progress
      if (at !== undefined) progress.show(() => `${at.leftRecords} records left to search`)
    }
    const { done, problem } = last
    if (done === undefined)
      throw new CommandError(
        problem?.detail ?? 'the search response was interrupted',
        exitCodeForStatus(problem?.status),
      )
    if (done.isComplete) return
    if (done.scannedRecords === 0)
      throw new CommandError(
        'the search stopped because a partition is unavailable. Run naru cluster health for details.',
      )
    position = { cursor: done.cursor }
  }
}

function parseSearchTerms(terms: readonly string[]): Record<string, string> {
  const match: Record<string, string> = {}
  for (const term of terms) {
    const [, name, value] = /^(key|contains|\/[^=]*)=(.*)$/s.exec(term) ?? []
    if (name === undefined)
      throw new UsageError('--search must be key=KEY, contains=TEXT or a JSON Pointer with a value, such as /user/id=7')
    const more = name.startsWith('/') ? { pointer: name, equals: value } : { [name]: value }
    if (Object.keys(more).some((one) => one in match))
      throw new UsageError('--search accepts at most one filter of each kind: key=KEY, contains=TEXT and JSON Pointer')
    Object.assign(match, more)
  }
  return match
}

/** Yields the complete lines of each response chunk, skipping the blank keep-alive lines. */
async function* readCompleteLines(response: Response): AsyncIterable<string[]> {
  const decoder = new TextDecoder()
  let rest = ''
  for await (const chunk of response.body ?? []) {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split('\n')
    rest = lines.pop() ?? ''
    const nonBlank = lines.filter((line) => line.trim() !== '')
    if (nonBlank.length > 0) yield nonBlank
  }
}
