// How clients name a transaction: `<partition that coordinates it>-<producer id>-<epoch>-<token>`, a segment of a path, with the proof of
// who began it behind that. Who lists transactions is told names without the token, which let an operator look at a transaction and abort
// it, and nothing else.

import type { TransactionHandle } from '../../core/contracts/index.ts'
import { type Holder, notHeld, PROOF } from './holder.ts'
import { Problem } from './problems/problem.ts'

export type GivenTransaction = Omit<TransactionHandle, 'token'> & { readonly token: string | null }

/** One transaction has one name: no number begins with a zero. */
const WHOLE = '(0|[1-9]\\d{0,15})'
const HANDLE = new RegExp(`^${WHOLE}-${WHOLE}-${WHOLE}(?:-([0-9a-f]{16})(?:-(${PROOF}))?)?$`)

/** As operators see it. */
export function transactionText({ coordinator, producerId, producerEpoch }: Omit<GivenTransaction, 'token'>): string {
  return `${coordinator}-${producerId}-${producerEpoch}`
}

/** For whom it was begun. */
export function heldTransactionText(handle: TransactionHandle, holder: Holder): string {
  const text = `${transactionText(handle)}-${handle.token}`
  const proof = holder.proofOf(thingOf(text))
  return proof === '' ? text : `${text}-${proof}`
}

/** The token is null where there is none. Who shows one has to be the holder. */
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

/** For what its holder alone may do. */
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
