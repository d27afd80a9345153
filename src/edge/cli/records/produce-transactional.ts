// `naru produce --transaction`: produces all inputs atomically. Each input is streamed as one request in a
// transaction, which is committed when the last input ends. An earlier failure or signal aborts the transaction.

import type { Produced, TransactionBegun } from '../../../../openapi/client/types.gen.ts'
import { limits } from '../../../core/foundation/base/index.ts'
import {
  CommandError,
  appendOutcomeToError,
  exitCodeForSignal,
  printJson,
  ProgressDisplay,
  printSummary,
  formatRecordCount,
} from '../output.ts'
import { ApiClient } from '../api-client.ts'
import { type ProduceInput, reportInputs } from './produce-input.ts'
import { produceLinesPath, linesContentType, type UploadOptions } from './produce-upload.ts'

export async function produceInTransaction(
  topic: string,
  inputs: readonly ProduceInput[],
  options: UploadOptions,
): Promise<void> {
  const remote = new ApiClient(options)
  // Use the maximum timeout, because the duration of the input is unknown.
  const request = { timeoutMs: limits.TRANSACTION_MS_MAX }
  const { transaction } = await remote.call<TransactionBegun>('POST', '/v1/transactions', request)
  const path = `/v1/transactions/${encodeURIComponent(transaction)}`
  let count: number
  try {
    count = await Promise.race([
      rejectOnSignal(),
      sendInputs(remote, produceLinesPath(topic, options, { transaction }), inputs, options),
    ])
  } catch (error) {
    const left = await remote.call('POST', `${path}/abort`).then(
      () => '',
      () => `; the transaction blocks consumers until it times out or you run naru transaction abort ${transaction}`,
    )
    throw appendOutcomeToError(error, `no records were committed${left}`)
  }
  await remote.call('POST', `${path}/commit`).catch((error: unknown) => {
    throw appendOutcomeToError(
      error,
      `to check whether the commit succeeded, run naru transaction describe ${transaction}`,
    )
  })
  const reports = reportInputs(inputs, options)
  if (options.json === true) return printJson({ done: true, topic, count, transaction, ...reports })
  printSummary(`${formatRecordCount(count)} committed to ${topic}`)
}

/** Streams each input to the broker in one request and returns the number of records once all are stored. */
async function sendInputs(
  remote: ApiClient,
  path: string,
  inputs: readonly ProduceInput[],
  options: UploadOptions,
): Promise<number> {
  const progress = new ProgressDisplay()
  const headers = { 'content-type': linesContentType(options) }
  let count = 0
  try {
    for (const input of inputs) {
      const body = input.stream(() => progress.show(() => input.formatProgress()))
      const response = await remote.send(path, { method: 'POST', body, headers }).catch((error: unknown) => {
        throw input.failure ?? error
      })
      const produced = (await response.json()) as Produced
      count += produced.count
      input.report.addWarnings(produced.warnings)
    }
    return count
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
