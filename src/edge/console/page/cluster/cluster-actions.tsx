// The cluster-wide operator actions: rebalancing and upgrading the feature level. Each shows its effect before it runs.

import { useState } from 'preact/hooks'
import type { Balance, Cluster } from '../../../../../openapi/client/types.gen.ts'
import { mayOnCluster } from '../api/access.ts'
import { send } from '../api/ask.ts'
import { useAction } from '../parts/action.ts'
import { Dialog } from '../parts/dialog.tsx'
import { counted } from '../parts/format.ts'
import { Refusal } from '../parts/notice.tsx'
import { type Column, Table } from '../parts/table.tsx'

type Move = Balance['moves'][number]
type What = 'leaders' | 'replicas'

const MOVES: readonly Column<Move>[] = [
  { title: 'Partition', cell: ({ topic, partition }) => `${topic}/${partition}` },
  { title: 'From broker', kind: 'number', cell: ({ from }) => from ?? 'none' },
  { title: 'To broker', kind: 'number', cell: ({ to }) => to },
]

export function BalanceAction() {
  const [isOpen, setOpen] = useState(false)
  if (!mayOnCluster('operate')) return null
  return (
    <>
      <button type="button" onClick={() => setOpen(true)}>
        Rebalance…
      </button>
      {isOpen && <BalanceDialog onClose={() => setOpen(false)} />}
    </>
  )
}

function BalanceDialog({ onClose }: { onClose: () => void }) {
  const [what, setWhat] = useState<What>('leaders')
  const [shown, setShown] = useState<Balance | null>(null)
  const look = useAction(async () => setShown(await send('POST', 'v1/cluster/balance', { what, dryRun: true })))
  const balance = useAction(async () => {
    await send('POST', 'v1/cluster/balance', { what })
    onClose()
  })
  return (
    <Dialog title="Rebalance the cluster" onClose={onClose}>
      <form
        class="stack"
        onSubmit={(event) => {
          event.preventDefault()
          if (shown === null) look.run()
          else balance.run()
        }}
      >
        <label>
          Rebalance
          <select
            value={what}
            onChange={({ currentTarget }) => {
              setWhat(currentTarget.value as What)
              setShown(null)
            }}
          >
            <option value="leaders">Leaders (immediate, copies no data)</option>
            <option value="replicas">Replicas (copies data in the background)</option>
          </select>
        </label>
        <Refusal error={look.error ?? balance.error} />
        {shown === null ? (
          <button class="primary" disabled={look.isBusy}>
            Preview moves
          </button>
        ) : shown.moves.length === 0 ? (
          <p class="good">The cluster is already balanced.</p>
        ) : (
          <>
            <Table
              label="Planned moves"
              columns={MOVES}
              rows={shown.moves}
              keyOf={({ topic, partition, to }) => `${topic}/${partition}/${to}`}
            />
            {shown.left > 0 && (
              <p class="muted">Rebalance again afterwards for the remaining {counted(shown.left, 'move')}.</p>
            )}
            <button class="primary" disabled={balance.isBusy}>
              Move {counted(shown.moves.length, 'partition')}
            </button>
          </>
        )}
      </form>
    </Dialog>
  )
}

/**
 * Offers to raise the feature level. A new version's formats stay disabled until then, so that the brokers can still be
 * downgraded.
 */
export function UpgradeAction({ cluster, onDone }: { cluster: Cluster; onDone: () => void }) {
  const { featureLevel, featureLevelNewest } = cluster
  const { isBusy, error, run } = useAction(async () => {
    await send('POST', 'v1/cluster/upgrade', {})
    onDone()
  })
  if (featureLevel === featureLevelNewest || !mayOnCluster('operate')) return null
  return (
    <div class="notice warn">
      <p>
        The cluster runs at feature level {featureLevel}, and this version of Naru supports level {featureLevelNewest}.
        After you upgrade the feature level, you cannot downgrade the brokers to an earlier version.
      </p>
      <button type="button" disabled={isBusy} onClick={run}>
        Upgrade feature level
      </button>
      <Refusal error={error} />
    </div>
  )
}
