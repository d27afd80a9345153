// Runs a broker-side search of a topic and exposes its matches and progress as they arrive. The search pauses when a
// request reaches its limit, and the user can resume it.

import { signal } from '@preact/signals'
import type { SearchLine } from '../../../../../openapi/client/types.gen.ts'
import { path, withQuery } from '../api/address.ts'
import { askLines, Refused } from '../api/ask.ts'
import { readRecord, type ShownRecord } from '../api/record.ts'
import { PREVIEW } from './reader.ts'

export interface SearchWanted {
  readonly topic: string
  /** The search text as typed: a substring, `key:KEY` or `/json/pointer=VALUE`. */
  readonly text: string
  readonly partition: number | null
  readonly from: string | null
  readonly tags: string
}

interface Progress {
  readonly scannedRecords: number
  readonly leftRecords: number
}

const FOUND_MAX = 1_000

export class Search {
  readonly rows = signal<readonly ShownRecord[]>([])
  readonly progress = signal<Progress>({ scannedRecords: 0, leftRecords: 0 })
  readonly state = signal<'running' | 'stopped' | 'complete'>('running')
  readonly problem = signal<Error | null>(null)
  readonly #wanted: SearchWanted
  /** Number of records scanned by earlier requests of this search. */
  #scanned = 0
  #cursor: string | undefined
  #abort = new AbortController()

  constructor(wanted: SearchWanted) {
    this.#wanted = wanted
    this.goOn()
  }

  /** Starts the search, or resumes it from the last cursor. */
  goOn(): void {
    this.#abort = new AbortController()
    this.state.value = 'running'
    this.problem.value = null
    void this.#run(this.#abort.signal)
  }

  stop(): void {
    this.#abort.abort()
    if (this.state.value === 'running') this.state.value = 'stopped'
  }

  async #run(aborted: AbortSignal): Promise<void> {
    const { topic, text, partition, from, tags } = this.#wanted
    const place = this.#cursor === undefined ? { from: from ?? 'earliest' } : { cursor: this.#cursor }
    const query = { ...termsOf(text), ...place, tags, limit: FOUND_MAX, preview: PREVIEW }
    try {
      await askLines(withQuery(path`v1/topics/${topic}/search`, query), aborted, (line) => this.#take(line, partition))
    } catch (error) {
      if (aborted.aborted) return
      this.problem.value = error as Error
    }
    this.#scanned = this.progress.value.scannedRecords
    if (this.state.value === 'running') this.state.value = 'stopped'
  }

  #take(text: string, partition: number | null): void {
    if (!/^\{"(progress|done|problem)":/.test(text)) {
      const record = readRecord(text)
      if (partition !== null && record.partition !== partition) return
      // Partitions are searched in parallel, so insert each match in append-time order.
      const behind = this.rows.value.findLastIndex(({ appendedAt }) => appendedAt <= record.appendedAt) + 1
      this.rows.value = this.rows.value.toSpliced(behind, 0, record)
      return
    }
    const line = JSON.parse(text) as Exclude<SearchLine, { offset: number }>
    if ('problem' in line) throw new Refused(line.problem, null)
    const told = 'done' in line ? line.done : line.progress
    this.#cursor = told.cursor
    const { scannedRecords, leftRecords } = told
    this.progress.value = { scannedRecords: this.#scanned + scannedRecords, leftRecords }
    if ('done' in line && line.done.isComplete) this.state.value = 'complete'
  }
}

function termsOf(text: string): Record<string, string> {
  if (text.startsWith('key:')) return { key: text.slice('key:'.length).trim() }
  const pointer = /^(\/[^=]*)=(.*)$/s.exec(text)
  return pointer === null ? { contains: text } : { pointer: pointer[1].trim(), equals: pointer[2].trim() }
}
