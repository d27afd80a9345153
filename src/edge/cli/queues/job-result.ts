// `naru queue result`: waits for the result of a job and prints it.

import type { Queue } from '../../../../openapi/client/types.gen.ts'
import type { JobResult } from '../../../client/index.ts'
import { escapeControlChars, isValidJobId, jobResultKey, limits } from '../../../core/foundation/base/index.ts'
import { ApiClient, type ApiClientOptions, BrokerResponseError } from '../api-client.ts'
import { parseDurationOption } from '../duration.ts'
import { parseJsonLossless } from '../exact-json.ts'
import { CommandError, EXIT_CODES, printRecords, UsageError } from '../output.ts'
import type { createRemoteSubcommandFactory } from '../remote-command.ts'

interface ResultOptions extends ApiClientOptions {
  json?: boolean
  wait?: number
}

const POLL_MS = 25_000
const RETRY_INTERVAL_MS = 250

export function addResultCommand(
  sub: ReturnType<typeof createRemoteSubcommandFactory>,
  queuePath: (topic: string, queue: string) => string,
): void {
  sub('result <topic> <queue> <id>', 'print the result of the job with this job-id header; fails if the job is dead')
    .option('--wait <duration>', 'wait up to this long for the result, such as 5m', parseDurationOption)
    .action(async (topic: string, queue: string, id: string, options: ResultOptions) => {
      if (!isValidJobId(id)) throw new UsageError(`the id must have 1 to ${limits.JOB_ID_CHARS_MAX} characters`)
      const api = new ApiClient(options)
      if (options.wait !== undefined) api.expectOutages()
      const { results } = await api.call<Queue>('GET', queuePath(topic, queue))
      if (typeof results !== 'string')
        throw new CommandError(`queue ${queue} has no results topic, or your API key is not allowed to describe it`)
      const text = await waitForValue(api, results, jobResultKey(topic, queue, id), Date.now() + (options.wait ?? 0))
      if (text === null) throw new CommandError('the job has no result yet', EXIT_CODES.tryAgain)
      const result = parseJsonLossless(text) as JobResult
      if (options.json === true) await printRecords(`${text}\n`)
      if (result.status === 'failed')
        throw new CommandError(`the job is dead: ${escapeControlChars(result.reason ?? 'no reason was given')}`)
      const { value } = result
      if (options.json !== true) await printRecords(`${typeof value === 'string' ? value : JSON.stringify(value)}\n`)
    })
}

/** Returns null if the key does not exist at `endMs`. Until then, temporary errors are retried. */
async function waitForValue(api: ApiClient, topic: string, key: string, endMs: number): Promise<string | null> {
  const path = `/v1/topics/${encodeURIComponent(topic)}/keys/${encodeURIComponent(key)}`
  for (;;) {
    const waitMs = Math.max(0, Math.min(endMs - Date.now(), POLL_MS))
    try {
      return await api.call<string>('GET', `${path}?wait=${waitMs}ms`, undefined, String)
    } catch (error) {
      const isAbsent = error instanceof BrokerResponseError && error.code === 'key-not-found'
      const isTemporary = error instanceof CommandError && error.exitCode === EXIT_CODES.tryAgain
      if (isAbsent && Date.now() >= endMs) return null
      if (!isAbsent && (!isTemporary || Date.now() >= endMs)) throw error
      if (!isAbsent) await Bun.sleep(RETRY_INTERVAL_MS)
    }
  }
}
