// Reads the entries of a batch request and builds its result, in which each entry succeeds or fails by itself.

import { asSqsError, shorten, SqsError } from './errors.ts'
import { Parameters } from './parameters.ts'

export const BATCH_ENTRIES_MAX = 10

/** Performs an action for several entries. Returns the result or the error of each, in order. */
type EntriesAction = (entries: readonly Parameters[]) => Promise<(object | SqsError)[]>

export async function runSingle(parameters: Parameters, run: EntriesAction): Promise<object> {
  const [result] = await run([parameters])
  if (result instanceof SqsError) throw result
  return result
}

/** `action` is the action of a single entry, such as `SendMessage`. */
export async function runBatch(action: string, parameters: Parameters, run: EntriesAction): Promise<object> {
  const entries = parameters.list('Entries').map((entry) => new Parameters(entry, 'Each element of Entries'))
  if (entries.length === 0)
    throw new SqsError('EmptyBatchRequest', `There should be at least one ${action}BatchRequestEntry in the request.`)
  if (entries.length > BATCH_ENTRIES_MAX) {
    const message = `Maximum number of entries per request are ${BATCH_ENTRIES_MAX}. You have sent ${entries.length}.`
    throw new SqsError('TooManyEntriesInBatchRequest', message)
  }
  const ids = entries.map((entry) => entry.string('Id') ?? '')
  for (const [i, id] of ids.entries()) {
    if (!/^[\w-]{1,80}$/.test(id)) {
      const message =
        'A batch entry id can only contain alphanumeric characters, hyphens and underscores. It can be at most 80 letters long.'
      throw new SqsError('InvalidBatchEntryId', message)
    }
    if (ids.indexOf(id) < i) throw new SqsError('BatchEntryIdsNotDistinct', `Id ${shorten(id)} repeated.`)
  }
  const results = await run(entries)
  // SDKs retry a failed request, but not failed entries.
  const [first] = results
  const isRequestError = (result: object): boolean =>
    result instanceof SqsError && (result.isTransient || result.type === 'QueueDoesNotExist')
  if (first instanceof SqsError && results.every(isRequestError)) throw first
  const Successful: object[] = []
  const Failed: object[] = []
  for (const [i, result] of results.entries()) {
    if (result instanceof SqsError)
      Failed.push({ Id: ids[i], SenderFault: result.fault === 'Sender', Code: result.code, Message: result.message })
    else Successful.push({ Id: ids[i], ...result })
  }
  // SQS omits an empty list only for sends. The Java SDK's `hasFailed()` reports whether the list is present.
  return Failed.length === 0 && action === 'SendMessage' ? { Successful } : { Successful, Failed }
}

/** Parses each entry, and returns its error in place of an invalid one. */
export function parseEntries<Entry>(
  entries: readonly Parameters[],
  parse: (entry: Parameters, index: number) => Entry,
): (Entry | SqsError)[] {
  return entries.map((entry, index) => {
    try {
      return parse(entry, index)
    } catch (error) {
      return asSqsError(error)
    }
  })
}
