// The Transactions screen, which lists open transactions, oldest first. An open transaction blocks consumers at its
// first record, so an operator can abort one that its producer has abandoned.

import { useState } from 'preact/hooks'
import type { Transaction, TransactionList } from '../../../../../openapi/client/types.gen.ts'
import { path, withQuery } from '../api/address.ts'
import { useAnswer } from '../api/answer.ts'
import { send } from '../api/ask.ts'
import { curlOf } from '../api/curl.ts'
import { mayOnCluster } from '../api/access.ts'
import { Confirm } from '../parts/confirm.tsx'
import { counted, span } from '../parts/format.ts'
import { Empty, Loading, Refusal } from '../parts/notice.tsx'
import { type Column, Table } from '../parts/table.tsx'
import { linkWith, place } from '../place.ts'

const STATES = [
  ['open', 'Open'],
  ['committed', 'Recently committed'],
  ['aborted', 'Recently aborted'],
] as const
const SHOWN_MAX = 500

export function TransactionsScreen() {
  const state = place.value.query.get('state') ?? 'open'
  const { answer, problem, reload } = useAnswer<TransactionList>(
    withQuery('v1/transactions', { state, limit: SHOWN_MAX }),
  )
  const [aborted, setAborted] = useState<Transaction | null>(null)
  const columns: readonly Column<Transaction>[] = [
    { title: 'Transaction', kind: 'name', cell: nameOf },
    { title: 'Age', kind: 'number', cell: (one) => <Age transaction={one} /> },
    { title: 'Times out', kind: 'number', cell: ({ timeoutMs, ageMs }) => leftText(timeoutMs - ageMs) },
    { title: 'Partitions', cell: ({ partitions }) => placesOf(partitions) },
    { title: 'Groups', cell: ({ groups }) => groups.join(', ') },
    {
      title: <span class="unseen">Abort</span>,
      cell: (one) =>
        one.state === 'open' &&
        mayOnCluster('operate') && (
          <button type="button" class="link" onClick={() => setAborted(one)}>
            Abort…
          </button>
        ),
    },
  ]
  return (
    <section class="screen">
      <header class="head">
        <h1>Transactions</h1>
        <div class="segments" role="group" aria-label="Transaction state">
          {STATES.map(([one, words]) => (
            <a key={one} href={linkWith({ state: one })} aria-current={one === state}>
              {words}
            </a>
          ))}
        </div>
      </header>
      <Refusal error={problem} onRetry={reload} />
      {answer === null && problem === null && <Loading />}
      {answer?.transactions.length === 0 && (
        <Empty title={state === 'open' ? 'No open transactions' : `No recently ${state} transactions`}>
          <p>
            A transaction writes records and commits consumer offsets atomically.{' '}
            <a href="docs/manual/transactions">Learn about transactions</a>
          </p>
        </Empty>
      )}
      {answer !== null && answer.transactions.length > 0 && (
        <Table
          label="Transactions"
          columns={state === 'open' ? columns : columns.toSpliced(2, 1)}
          rows={answer.transactions}
          keyOf={({ transaction }) => transaction}
          fills
          foot={answer.isCut && <p class="foot">Showing the first {SHOWN_MAX} transactions.</p>}
        />
      )}
      {aborted !== null && (
        <AbortDialog
          transaction={aborted}
          onClose={() => setAborted(null)}
          onDone={() => {
            setAborted(null)
            reload()
          }}
        />
      )}
    </section>
  )
}

function nameOf({ name, transaction }: Transaction): string {
  return name ?? transaction
}

/**
 * Shows a transaction's age. It is highlighted after half of the timeout, because the transaction is then likely
 * abandoned.
 */
function Age({ transaction: { ageMs, timeoutMs, state } }: { transaction: Transaction }) {
  return <span class={state === 'open' && ageMs > timeoutMs / 2 ? 'warn' : ''}>{span(ageMs)}</span>
}

function leftText(ms: number): string {
  return ms <= 0 ? 'now' : `in ${span(ms)}`
}

function placesOf(partitions: Transaction['partitions']): string {
  return partitions.map((one) => `${one.topic}: ${one.partitions.join(', ')}`).join('; ')
}

interface AbortDialogProps {
  readonly transaction: Transaction
  readonly onClose: () => void
  readonly onDone: () => void
}

function AbortDialog({ transaction, onClose, onDone }: AbortDialogProps) {
  const at = path`v1/transactions/${transaction.transaction}/abort`
  const held = transaction.partitions.reduce((sum, { partitions }) => sum + partitions.length, 0)
  return (
    <Confirm
      title="Abort transaction"
      name={nameOf(transaction)}
      button="Abort transaction"
      curl={curlOf(at, { method: 'POST' })}
      act={async () => {
        await send('POST', at)
        onDone()
      }}
      onClose={onClose}
    >
      <p>
        Aborting discards the records of this transaction and unblocks consumers in{' '}
        <strong>{counted(held, 'partition')}</strong>. The producer can no longer write to the transaction or commit it.
      </p>
    </Confirm>
  )
}
