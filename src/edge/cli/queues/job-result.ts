// `naru queue result`: waits for the result of a job and prints it.

import type { JobSearch, Queue } from '../../../../openapi/client/types.gen.ts'
import type { JobResult } from '../../../client/index.ts'
import {
  escapeControlChars,
  isValidJobId,
  jobResultKey,
  limits,
  unwrapResult,
} from '../../../core/foundation/base/index.ts'
import { ApiClient, type ApiClientOptions } from '../api-client.ts'
import { parseDurationOption } from '../duration.ts'
import { parseJsonLossless } from '../exact-json.ts'
import { CommandError, EXIT_CODES, printRecords, UsageError } from '../output.ts'
import { isKeyAbsent, pollKey } from '../records/key-polling.ts'
import type { createRemoteSubcommandFactory } from '../remote-command.ts'

export interface ResultOptions extends ApiClientOptions {
  json?: boolean
  wait?: number
}

export const WAIT_OPTION = [
  '--wait <duration>',
  'wait up to this long for the result, such as 5m',
  parseDurationOption,
] as const

export function addResultCommand(
  sub: ReturnType<typeof createRemoteSubcommandFactory>,
  queuePath: (topic: string, queue: string) => string,
): void {
  sub('result <topic> <queue> <id>', 'print the result of the job with this job-id header; fails if the job is dead')
    .option(...WAIT_OPTION)
    .action(async (topic: string, queue: string, id: string, options: ResultOptions) => {
      if (!isValidJobId(id)) throw new UsageError(`the id must have 1 to ${limits.JOB_ID_CHARS_MAX} characters`)
      const api = new ApiClient(options)
      const { results } = await api.call<Queue>('GET', queuePath(topic, queue))
      if (typeof results !== 'string')
        throw new CommandError(`queue ${queue} has no results topic, or your API key is not allowed to describe it`)
      const text = await waitForValue(api, results, jobResultKey(topic, queue, id), options.wait ?? 0)
      if (text === null)
        throw new CommandError(
          `the job has no result yet. None will come if it was purged or its result has expired: see naru queue job ${topic} ${queue} ID`,
          EXIT_CODES.tryAgain,
        )
      const jobPath = `${queuePath(topic, queue)}/job?id=${encodeURIComponent(id)}&search=none`
      await printResult(await followMerge(api, jobPath, text), options, 'the job is dead')
    })
}

/** Prints the value of a stored result. If the job has failed, it throws an error that starts with `failure`. */
export async function printResult(text: string, options: ResultOptions, failure: string): Promise<void> {
  const result = parseJsonLossless(text) as JobResult
  if (options.json === true) await printRecords(`${text}\n`)
  if (result.status === 'failed')
    throw new CommandError(`${failure}: ${escapeControlChars(result.reason ?? 'no reason was given')}`)
  const [kind, value] = unwrapResult(result.value) ?? ['literal', result.value]
  const shown = typeof value === 'string' ? value : JSON.stringify(value)
  if (kind === 'notStored')
    throw new CommandError(`the job has completed, but its result could not be stored: ${escapeControlChars(shown)}`)
  if (options.json !== true) await printRecords(kind === 'bytes' ? Buffer.from(shown, 'base64') : `${shown}\n`)
}

/** A lookup gives a merged job the value of the job that has covered it. */
async function followMerge(api: ApiClient, jobPath: string, stored: string): Promise<string> {
  if ((JSON.parse(stored) as JobSearch['result'])?.mergedInto === undefined) return stored
  const { result } = (await api.call('GET', jobPath, undefined, parseJsonLossless)) as JobSearch
  return result === null ? stored : JSON.stringify(result)
}

/** Returns null if the key does not exist after `waitMs`. */
function waitForValue(api: ApiClient, topic: string, key: string, waitMs: number): Promise<string | null> {
  const path = `/v1/topics/${encodeURIComponent(topic)}/keys/${encodeURIComponent(key)}`
  return pollKey(waitMs, (wait) => api.call<string>('GET', `${path}?wait=${wait}`, undefined, String)).catch(
    (error: unknown) => {
      if (isKeyAbsent(error)) return null
      throw error
    },
  )
}
