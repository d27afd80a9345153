// Chooses the error that ends a request if one of its items is invalid and cannot be sent.

import { isRequestItem, type PeerDataItem, type PeerResponseItem } from './message.ts'

const UNSENT = { kind: 'undecidable', why: 'the request exceeds the limits of a message between brokers' } as const
/** The request has run. Every version accepts this error, and reports the outcome of a write as unknown. */
const UNANSWERED = { kind: 'leader-lost', topic: '', partition: 0 } as const

/** Returns the response that the requester gets instead, or null if it waits for none. */
export function failureFor(item: PeerDataItem): PeerResponseItem | null {
  if (item.kind === 'end-pipe') return null
  const { id } = item
  switch (item.kind) {
    case 'command':
      return { kind: 'reply', id, reply: UNSENT }
    case 'reply':
      return { kind: 'reply', id, reply: { kind: 'unknown-outcome' } }
    case 'open':
    case 'seek':
    case 'placed':
    case 'batches':
    case 'stopped':
      return { kind: 'stopped', id, turn: 'turn' in item ? item.turn : 0, offset: null, refusal: UNANSWERED }
    default:
      return { kind: 'refused', id, refusal: isRequestItem(item) ? UNSENT : UNANSWERED }
  }
}
