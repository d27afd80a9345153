// `naru produce --transaction`: produces all of standard input atomically. The input is streamed as one request in a
// transaction, which is committed when the input ends. An earlier failure or signal aborts the transaction.

import type { Produced, TransactionBegun } from '../../../../openapi/client/types.gen.ts'
import { limits } from '../../../core/base/index.ts'
import {
  CommandError,
  errorWithOutcome,
  exitCodeForSignal,
  printJson,
  ProgressDisplay,
  printSummary,
  formatRecordCount,
} from '../output.ts'
import { ApiClient } from '../api-client.ts'
import {
  streamStdinWithProgress,
  formatInputProgress,
  produceLinesPath,
  linesContentType,
  type UploadOptions,
} from './produce-upload.ts'

export async function produceInTransaction(topic: string, options: UploadOptions): Promise<void> {
  const remote = new ApiClient(options)
  // Use the maximum timeout, because the duration of the input is unknown.
  const request = { timeoutMs: limits.TRANSACTION_MS_MAX }
  const { transaction } = await remote.call<TransactionBegun>('POST', '/v1/transactions', request)
  const path = `/v1/transactions/${encodeURIComponent(transaction)}`
  let count: number
  try {
    count = await Promise.race([
      rejectOnSignal(),
      sendInput(remote, produceLinesPath(topic, options, { transaction }), options),
    ])
  } catch (error) {
    const left = await remote.call('POST', `${path}/abort`).then(
      () => '',
      () => `; the transaction blocks consumers until it times out or you run naru transaction abort ${transaction}`,
    )
    throw errorWithOutcome(error, `no records were committed${left}`)
  }
  await remote.call('POST', `${path}/commit`).catch((error: unknown) => {
    throw errorWithOutcome(error, `to check whether the commit succeeded, run naru transaction describe ${transaction}`)
  })
  if (options.json === true) return printJson({ done: true, topic, count, transaction })
  printSummary(`${formatRecordCount(count)} committed to ${topic}`)
}

/** Streams standard input to the broker and returns the number of records once all are stored. */
async function sendInput(remote: ApiClient, path: string, options: UploadOptions): Promise<number> {
  const progress = new ProgressDisplay()
  const beganMs = performance.now()
  let readBytes = 0
  const body = streamStdinWithProgress((count) => {
    readBytes += count
    progress.show(() => formatInputProgress(readBytes, beganMs))
  })
  try {
    const response = await remote.send(path, {
      method: 'POST',
      body,
      headers: { 'content-type': linesContentType(options) },
    })
    return ((await response.json()) as Produced).count
  } finally {
    progress.end()
  }
}

/** Rejects on the first SIGINT or SIGTERM. A second signal of the same kind ends the process immediately. */
function rejectOnSignal(): Promise<never> {
  return new Promise((_, reject) => {
    const stop = (signal: NodeJS.Signals): void => reject(new CommandError('interrupted', exitCodeForSignal(signal)))
    process.once('SIGINT', stop)
    process.once('SIGTERM', stop)
  })
}
