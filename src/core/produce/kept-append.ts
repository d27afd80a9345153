// Waits until an append to a local or remote partition is committed, as transactions require.

import type { AppendPlace, Offered } from '../contracts/index.ts'

/**
 * Resolves to `kept` once the batch is committed, or to the error. Any log state that the error reveals is committed
 * first.
 */
export async function keptAppend(place: AppendPlace, appending: Offered | Promise<Offered>): Promise<Offered> {
  const offered = await appending
  if (offered.kind === 'kept' || offered.kind === 'refused') return offered
  if (offered.kind !== 'appended' && offered.kind !== 'duplicate') {
    await place.settled()
    return offered
  }
  const { baseOffset, lastOffset, count, appendedAt } = offered
  const kept: Offered = { kind: 'kept', baseOffset, lastOffset, count, appendedAt }
  if (place.isAcknowledged(lastOffset, 'all')) return kept
  return new Promise((resolve) => {
    const settle: Parameters<AppendPlace['tellAcknowledged']>[0]['settle'] = (fate) =>
      resolve(fate === 'committed' ? kept : { kind: 'refused', refusal: place.refusalOf(fate) })
    place.tellAcknowledged({ lastOffset, settle }, 'all')
  })
}
