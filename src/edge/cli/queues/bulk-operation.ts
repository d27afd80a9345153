// Runs an operation on many jobs of a queue until it has ended, and shows its progress in a terminal.

import type { Queue, Settled } from '../../../../openapi/client/types.gen.ts'
import { type ApiClient, newIdempotencyHeader } from '../api-client.ts'
import { CommandError, formatRecordCount, warn } from '../output.ts'

const POLL_INTERVAL_MS = 1_000
/** Number of consecutive failed polls to tolerate, because the operation continues after a failover. */
const FAILED_POLLS_MAX = 60

export async function runBulkOperation(
  api: ApiClient,
  queuePath: string,
  action: 'redrive' | 'discard' | 'retry',
  body: object | 'all-dead',
): Promise<Settled> {
  const headers = newIdempotencyHeader()
  const started =
    body === 'all-dead'
      ? await api.call<Settled>('DELETE', `${queuePath}/dead`, undefined, undefined, headers)
      : await api.call<Settled>('POST', `${queuePath}/${action}`, body, undefined, headers)
  let { count } = started
  const reportedWaits = new Set<string>()
  for (let failures = 0; started.operation !== undefined;) {
    if (process.stderr.isTTY) process.stderr.write(`${formatRecordCount(count)} so far\r`)
    await Bun.sleep(POLL_INTERVAL_MS)
    const queue = await api.call<Queue>('GET', queuePath).catch((error: unknown) => {
      if (++failures > FAILED_POLLS_MAX) throw error
      return null
    })
    if (queue === null) continue
    failures = 0
    const operation = queue.operations?.find(({ id }) => id === started.operation)
    if (operation === undefined)
      throw new CommandError(
        `the operation has ended after at least ${formatRecordCount(count)}, but its result is no longer stored`,
      )
    count = operation.count
    if (operation.isDone) break
    const { waitingFor } = operation
    if (waitingFor === undefined || reportedWaits.has(waitingFor)) continue
    reportedWaits.add(waitingFor)
    warn(`the ${action} is waiting for ${waitingFor}`)
  }
  const { deadEvicted, expired } = started
  warnOfEvictedRecords(deadEvicted)
  if (expired !== undefined) warn(`left ${formatRecordCount(expired)} dead, because a job cannot run after its TTL`)
  return { count, ...(deadEvicted !== undefined && { deadEvicted }), ...(expired !== undefined && { expired }) }
}

export function warnOfEvictedRecords(count: number | undefined): void {
  if (count !== undefined)
    warn(
      `the details of ${count} dead records are only in the dead-letter topic, so lists and --reason skip them; ` +
        'a redrive without --reason includes them',
    )
}
