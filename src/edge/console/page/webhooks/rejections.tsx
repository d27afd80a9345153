// Lists the deliveries that an inbound webhook has recently rejected, with the cause of each.

import type { ListWebhookRejectionsResponse } from '../../../../../openapi/client/types.gen.ts'
import { usePolledResource } from '../api/polling.ts'
import { escapeBidiControls } from '../parts/format.ts'
import { ErrorNotice } from '../parts/notice.tsx'
import { DataTable, type TableColumn } from '../parts/table.tsx'
import { RelativeTime } from '../parts/time.tsx'

type Rejection = ListWebhookRejectionsResponse['rejections'][number]

const ROWS_MAX = 10
const POLL_INTERVAL_MS = 10_000

const COLUMNS: readonly TableColumn<Rejection>[] = [
  { title: 'Rejected', cell: ({ at }) => <RelativeTime at={at} /> },
  { title: 'Response', cell: ({ status, code }) => <span class="bad">{`${status} ${code}`}</span> },
  { title: 'Cause', kind: 'wraps', cell: ({ reason }) => escapeBidiControls(reason) },
  { title: 'Sender', kind: 'clipped', cell: ({ userAgent }) => userAgent !== null && escapeBidiControls(userAgent) },
  {
    title: 'Delivery ID',
    kind: 'code clipped',
    cell: ({ deliveryId }) => deliveryId !== null && escapeBidiControls(deliveryId),
  },
]

/** `path` is the API path of the webhook. */
export function RecentRejections({ name, path }: { name: string; path: string }) {
  const { answer, problem, reload } = usePolledResource<ListWebhookRejectionsResponse>(
    `${path}/rejections?limit=${ROWS_MAX}`,
    POLL_INTERVAL_MS,
  )
  if (answer === null) return <ErrorNotice error={problem} onRetry={reload} />
  const { rejections } = answer
  return (
    <section class="rejections">
      <h2>Recent rejections of {name}</h2>
      {rejections.length === 0 ? (
        <p class="muted">The webhook has rejected no request recently.</p>
      ) : (
        <DataTable
          label={`Recent rejections of ${name}`}
          columns={COLUMNS}
          rows={rejections}
          keyOf={(one) => rejections.indexOf(one)}
        />
      )}
    </section>
  )
}
