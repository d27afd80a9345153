// Waits until an append to a local or remote partition is committed, as transactions require.

import type { PartitionWriter, PartitionAppendResult } from '../contracts/index.ts'

/**
 * Resolves to `kept` once the batch is committed, or to an error. If the error depends on uncommitted batches, it is
 * returned only after they are committed.
 */
export async function awaitCommittedAppend(
  writer: PartitionWriter,
  appending: PartitionAppendResult | Promise<PartitionAppendResult>,
): Promise<PartitionAppendResult> {
  const offered = await appending
  if (offered.kind === 'kept' || offered.kind === 'refused') return offered
  if (offered.kind !== 'appended' && offered.kind !== 'duplicate') {
    await writer.settled()
    return offered
  }
  const { baseOffset, lastOffset, count, appendedAt } = offered
  const stored: PartitionAppendResult = { kind: 'kept', baseOffset, lastOffset, count, appendedAt }
  if (writer.isAcknowledged(lastOffset, 'all')) return stored
  return new Promise((resolve) => {
    const settle: Parameters<PartitionWriter['notifyWhenAcknowledged']>[0]['settle'] = (outcome) =>
      resolve(outcome === 'committed' ? stored : { kind: 'refused', refusal: writer.refusalOf(outcome) })
    writer.notifyWhenAcknowledged({ lastOffset, settle }, 'all')
  })
}
