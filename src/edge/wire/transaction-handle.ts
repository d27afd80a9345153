// The transaction id that clients use as a path segment: `<coordinator partition>-<producer id>-<epoch>-<token>`,
// followed by an ownership proof. Listings show a short id without the token, which only allows an operator to inspect
// or abort the transaction.

import type { TransactionHandle } from '../../core/data/contracts/index.ts'
import { type ResourceOwner, notOwnerProblem, OWNERSHIP_PROOF_PATTERN } from './holder.ts'
import { Problem } from './problems/problem.ts'

export type ParsedTransactionId = Omit<TransactionHandle, 'token'> & { readonly token: string | null }

/** Leading zeros are rejected, so that each transaction has exactly one id. */
const INTEGER_PATTERN = '(0|[1-9]\\d{0,15})'
const HANDLE = new RegExp(
  `^${INTEGER_PATTERN}-${INTEGER_PATTERN}-${INTEGER_PATTERN}(?:-([0-9a-f]{16})(?:-(${OWNERSHIP_PROOF_PATTERN}))?)?$`,
)

/** Formats the short transaction id that operators see, without the token. */
export function formatShortTransactionId({
  coordinator,
  producerId,
  producerEpoch,
}: Omit<ParsedTransactionId, 'token'>): string {
  return `${coordinator}-${producerId}-${producerEpoch}`
}

/** Formats the full transaction id, with the token and ownership proof, for the client that began the transaction. */
export function formatFullTransactionId(handle: TransactionHandle, holder: ResourceOwner): string {
  const text = `${formatShortTransactionId(handle)}-${handle.token}`
  const proof = holder.proofOf(proofSubject(text))
  return proof === '' ? text : `${text}-${proof}`
}

/** Parses a short or full transaction id. The token is null for a short id. A full id must belong to `holder`. */
export function parseTransactionId(text: string, holder: ResourceOwner): ParsedTransactionId | Problem {
  const [, coordinator, producerId, producerEpoch, token = null, proof = ''] = HANDLE.exec(text) ?? []
  if (coordinator === undefined) {
    const where = 'the response to POST /v1/transactions, or from the first column of `naru transaction list`'
    return new Problem('unknown-transaction', `This is not a transaction id. Use the id from ${where}.`)
  }
  if (token !== null) {
    const subject = proofSubject(`${coordinator}-${producerId}-${producerEpoch}-${token}`)
    if (!holder.verifyProof(subject, proof)) return notOwnerProblem(holder, 'transaction')
  }
  // Other brokers accept only safe integers. No transaction has the largest one.
  return {
    coordinator: Number(coordinator),
    producerId: Math.min(Number(producerId), Number.MAX_SAFE_INTEGER),
    producerEpoch: Math.min(Number(producerEpoch), Number.MAX_SAFE_INTEGER),
    token,
  }
}

/** Parses a full transaction id, for operations that only its owner may perform. Rejects a short id. */
export function parseOwnedTransactionId(text: string, holder: ResourceOwner): TransactionHandle | Problem {
  const given = parseTransactionId(text, holder)
  if (given instanceof Problem) return given
  const { token } = given
  if (token !== null) return { ...given, token }
  return new Problem(
    'unknown-transaction',
    'This is a short transaction id, as shown in transaction lists. It can only be used to inspect or abort the ' +
      'transaction. Use the full id returned by POST /v1/transactions.',
  )
}

function proofSubject(text: string): string {
  return `transaction ${text}`
}
