// The Transactions screen, which lists open transactions, oldest first. An open transaction blocks consumers at its
// first record, so an operator can abort one that its producer has abandoned.

import { useState } from 'preact/hooks'
import type { Transaction, TransactionList } from '../../../../../openapi/client/types.gen.ts'
import { apiPath, withQueryParams } from '../api/urls.ts'
import { usePolledResource } from '../api/polling.ts'
import { sendJson } from '../api/request.ts'
import { buildCurlCommand } from '../api/curl.ts'
import { isAllowedOnCluster } from '../api/access.ts'
import { ConfirmDialog } from '../parts/confirm.tsx'
import { formatCountWithNoun, formatDuration } from '../parts/format.ts'
import { EmptyState, LoadingIndicator, ErrorNotice } from '../parts/notice.tsx'
import { type TableColumn, DataTable } from '../parts/table.tsx'
import { linkWithQuery, currentRoute } from '../router.ts'

const STATES = [
  ['open', 'Open'],
  ['committed', 'Recently committed'],
  ['aborted', 'Recently aborted'],
] as const
const ROWS_MAX = 500

export function TransactionsScreen() {
  const state = currentRoute.value.query.get('state') ?? 'open'
  const { answer, problem, reload } = usePolledResource<TransactionList>(
    withQueryParams('v1/transactions', { state, limit: ROWS_MAX }),
  )
  const [aborted, setAborted] = useState<Transaction | null>(null)
  const columns: readonly TableColumn<Transaction>[] = [
    { title: 'Transaction', kind: 'name', cell: nameOf },
    { title: 'Age', kind: 'number', cell: (one) => <Age transaction={one} /> },
    { title: 'Times out', kind: 'number', cell: ({ timeoutMs, ageMs }) => formatTimeLeft(timeoutMs - ageMs) },
    { title: 'Partitions', cell: ({ partitions }) => formatPartitions(partitions) },
    { title: 'Groups', cell: ({ groups }) => groups.join(', ') },
    {
      title: <span class="unseen">Abort</span>,
      cell: (one) =>
        one.state === 'open' &&
        isAllowedOnCluster('operate') && (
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
            <a key={one} href={linkWithQuery({ state: one })} aria-current={one === state}>
              {words}
            </a>
          ))}
        </div>
      </header>
      <ErrorNotice error={problem} onRetry={reload} />
      {answer === null && problem === null && <LoadingIndicator />}
      {answer?.transactions.length === 0 && (
        <EmptyState title={state === 'open' ? 'No open transactions' : `No recently ${state} transactions`}>
          <p>
            A transaction writes records and commits consumer offsets atomically.{' '}
            <a href="docs/manual/transactions">Learn about transactions</a>
          </p>
        </EmptyState>
      )}
      {answer !== null && answer.transactions.length > 0 && (
        <DataTable
          label="Transactions"
          columns={state === 'open' ? columns : columns.toSpliced(2, 1)}
          rows={answer.transactions}
          keyOf={({ transaction }) => transaction}
          fills
          foot={answer.isCut && <p class="foot">Showing the first {ROWS_MAX} transactions.</p>}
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
  return <span class={state === 'open' && ageMs > timeoutMs / 2 ? 'warn' : ''}>{formatDuration(ageMs)}</span>
}

function formatTimeLeft(ms: number): string {
  return ms <= 0 ? 'now' : `in ${formatDuration(ms)}`
}

function formatPartitions(partitions: Transaction['partitions']): string {
  return partitions.map((one) => `${one.topic}: ${one.partitions.join(', ')}`).join('; ')
}

interface AbortDialogProps {
  readonly transaction: Transaction
  readonly onClose: () => void
  readonly onDone: () => void
}

function AbortDialog({ transaction, onClose, onDone }: AbortDialogProps) {
  const at = apiPath`v1/transactions/${transaction.transaction}/abort`
  const partitionCount = transaction.partitions.reduce((sum, { partitions }) => sum + partitions.length, 0)
  return (
    <ConfirmDialog
      title="Abort transaction"
      name={nameOf(transaction)}
      button="Abort transaction"
      curl={buildCurlCommand(at, { method: 'POST' })}
      act={async () => {
        await sendJson('POST', at)
        onDone()
      }}
      onClose={onClose}
    >
      <p>
        If you abort this transaction, its records are discarded and consumers of{' '}
        <strong>{formatCountWithNoun(partitionCount, 'partition')}</strong> are unblocked. The producer can no longer
        write to the transaction or commit it.
      </p>
    </ConfirmDialog>
  )
}
