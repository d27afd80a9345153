// Reads the stored results of jobs, for the callers that do not wait for them.

import { jobResultKey } from '../core/foundation/base/index.ts'
import type { BrokerSelector } from './brokers.ts'
import type { NaruError } from './naru-error.ts'
import { exchangeWithRetries, type RetryPolicy } from './request-retries.ts'
import { decodeBody } from './stored-value.ts'

/**
 * The stored result of a job. `value` is null if the job was acknowledged without one. If the run of another job has
 * covered it, `mergedInto` is the id of that job, and `value` is its value if that can be read.
 */
export type JobResult<T = unknown> =
  | { readonly status: 'completed'; readonly value: T; readonly mergedInto?: string }
  | { readonly status: 'failed'; readonly reason: string | null; readonly attempts: number }

/** `mergedEtag` is the ETag of the covering job's result. It is stored from feature level 16. */
type StoredResult<T> = JobResult<T> & { readonly mergedEtag?: string }

export interface ResultEntry<T = unknown> {
  readonly value: StoredResult<T> | null
  readonly etag?: string | null
}

const MERGE_STEPS_MAX = 16

/** A queue and its results topic. */
interface ResultSource {
  readonly topic: string
  readonly queue: string
  readonly results: string
}

/** Returns null if the job has no result, or if the results topic does not exist. */
export async function readJobResult(
  brokers: BrokerSelector,
  policy: RetryPolicy,
  { topic, queue, results }: ResultSource,
  id: string,
  parse?: (text: string) => unknown,
): Promise<ResultEntry | null> {
  const url = `/v1/topics/${encodeURIComponent(results)}/keys/${encodeURIComponent(jobResultKey(topic, queue, id))}`
  try {
    const { data, headers } = await exchangeWithRetries<ArrayBuffer>(
      brokers,
      { ...policy, isReadOnly: true, hedgeAllowanceMs: 0 },
      ({ client, signal, fetch }) => client.get<{ 200: ArrayBuffer }>({ url, parseAs: 'arrayBuffer', fetch, signal }),
    )
    const value =
      parse === undefined
        ? decodeBody(new Uint8Array(data), headers.get('content-type'))
        : parse(new TextDecoder().decode(data))
    return { value: value as JobResult, etag: headers.get('etag') }
  } catch (error) {
    if (['key-not-found', 'unknown-topic'].includes((error as NaruError).code)) return null
    throw error
  }
}

/**
 * Gives a merged job the value of the job that has covered it, unless `read` is not allowed or does not find that job's
 * success. Its id may have been reused since.
 */
export async function followMerge<T>(
  stored: StoredResult<T> | null,
  read: (id: string) => Promise<ResultEntry<T> | null | undefined>,
): Promise<JobResult<T> | null> {
  if (stored?.status !== 'completed' || stored.mergedInto === undefined) return stored
  const { mergedEtag: _, ...result } = stored
  // After a failover, the covering job can itself be recorded as merged.
  for (let step = 0, link = stored; step < MERGE_STEPS_MAX; step++) {
    const covering = await read(link.mergedInto!).catch((error: unknown) => {
      if ((error as NaruError).code === 'not-allowed') return null
      throw error
    })
    if (covering?.value?.status !== 'completed') break
    // The header has quotes, and compression makes it weak.
    if (link.mergedEtag !== undefined && covering.etag?.endsWith(`"${link.mergedEtag}"`) !== true) break
    if (covering.value.mergedInto === undefined) return { ...result, value: covering.value.value }
    link = covering.value
  }
  return result
}
