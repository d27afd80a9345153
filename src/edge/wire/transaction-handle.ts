// The transaction id that clients use as a path segment: `<coordinator partition>-<producer id>-<epoch>-<token>`,
// followed by an ownership proof. Listings show a short id without the token, which only allows an operator to inspect
// or abort the transaction.

import type { TransactionHandle } from '../../core/contracts/index.ts'
import { type Holder, notHeld, PROOF } from './holder.ts'
import { Problem } from './problems/problem.ts'

export type GivenTransaction = Omit<TransactionHandle, 'token'> & { readonly token: string | null }

/** Leading zeros are rejected, so that each transaction has exactly one id. */
const WHOLE = '(0|[1-9]\\d{0,15})'
const HANDLE = new RegExp(`^${WHOLE}-${WHOLE}-${WHOLE}(?:-([0-9a-f]{16})(?:-(${PROOF}))?)?$`)

/** Formats the short transaction id that operators see, without the token. */
export function transactionText({ coordinator, producerId, producerEpoch }: Omit<GivenTransaction, 'token'>): string {
  return `${coordinator}-${producerId}-${producerEpoch}`
}

/** Formats the full transaction id, with the token and ownership proof, for the client that began the transaction. */
export function heldTransactionText(handle: TransactionHandle, holder: Holder): string {
  const text = `${transactionText(handle)}-${handle.token}`
  const proof = holder.proofOf(thingOf(text))
  return proof === '' ? text : `${text}-${proof}`
}

/** Parses a short or full transaction id. The token is null for a short id. A full id must belong to `holder`. */
export function readTransaction(text: string, holder: Holder): GivenTransaction | Problem {
  const [, coordinator, producerId, producerEpoch, token = null, proof = ''] = HANDLE.exec(text) ?? []
  if (coordinator === undefined) {
    const where = 'the response to POST /v1/transactions, or from the first column of `naru transaction list`'
    return new Problem('unknown-transaction', `This is not a transaction id. Use the id from ${where}.`)
  }
  if (token !== null) {
    const thing = thingOf(`${coordinator}-${producerId}-${producerEpoch}-${token}`)
    if (!holder.holds(thing, proof)) return notHeld(holder, 'transaction')
  }
  return {
    coordinator: Number(coordinator),
    producerId: Number(producerId),
    producerEpoch: Number(producerEpoch),
    token,
  }
}

/** Parses a full transaction id, for operations that only its owner may perform. Rejects a short id. */
export function heldTransaction(text: string, holder: Holder): TransactionHandle | Problem {
  const given = readTransaction(text, holder)
  if (given instanceof Problem) return given
  const { token } = given
  if (token !== null) return { ...given, token }
  return new Problem(
    'unknown-transaction',
    'This short transaction id can only be used to inspect or abort the transaction. Use the full id returned by ' +
      'POST /v1/transactions.',
  )
}

function thingOf(text: string): string {
  return `transaction ${text}`
}
