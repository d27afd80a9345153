// `naru produce --transaction`: produces all of standard input atomically. The input is streamed as one request in a
// transaction, which is committed when the input ends. An earlier failure or signal aborts the transaction.

import { limits } from '../../../core/base/index.ts'
import { CommandFailed, exitCodeAfter, printJson, Progress, sumUp, recordsText } from '../output.ts'
import { Remote } from '../remote.ts'
import { countedInput, inputText, linesPath, linesType, type UploadOptions } from './produce-upload.ts'

export async function produceWhole(topic: string, options: UploadOptions): Promise<void> {
  const remote = new Remote(options)
  // Use the maximum timeout, because the duration of the input is unknown.
  const asked = { timeoutMs: limits.TRANSACTION_MS_MAX }
  const { transaction } = await remote.call<{ transaction: string }>('POST', '/v1/transactions', asked)
  const path = `/v1/transactions/${encodeURIComponent(transaction)}`
  let count: number
  try {
    count = await Promise.race([interruption(), sent(remote, linesPath(topic, options, { transaction }), options)])
  } catch (error) {
    const left = await remote.call('POST', `${path}/abort`).then(
      () => '',
      () => `; the transaction blocks consumers until it times out or you run naru transaction abort ${transaction}`,
    )
    throw failure(error, `no records were committed${left}`)
  }
  await remote.call('POST', `${path}/commit`).catch((error: unknown) => {
    throw failure(error, `to check whether the commit succeeded, run naru transaction describe ${transaction}`)
  })
  if (options.json === true) return printJson({ done: true, topic, count, transaction })
  sumUp(`${recordsText(count)} committed to ${topic}`)
}

/** Streams standard input to the broker and returns the number of records once all are stored. */
async function sent(remote: Remote, path: string, options: UploadOptions): Promise<number> {
  const progress = new Progress()
  const beganMs = performance.now()
  let readBytes = 0
  const body = countedInput((count) => {
    readBytes += count
    progress.show(() => inputText(readBytes, beganMs))
  })
  try {
    const answer = await remote.send(path, { method: 'POST', body, headers: { 'content-type': linesType(options) } })
    return ((await answer.json()) as { count: number }).count
  } finally {
    progress.end()
  }
}

/** Rejects on the first SIGINT or SIGTERM. A second signal of the same kind ends the process immediately. */
function interruption(): Promise<never> {
  return new Promise((_, reject) => {
    const stop = (signal: NodeJS.Signals): void => reject(new CommandFailed('interrupted', exitCodeAfter(signal)))
    process.once('SIGINT', stop)
    process.once('SIGTERM', stop)
  })
}

function failure(error: unknown, fate: string): CommandFailed {
  const why = error instanceof Error ? error.message : String(error)
  return new CommandFailed(`${why} (${fate})`, error instanceof CommandFailed ? error.exitCode : undefined)
}
