// The button that ends the backoff of all retrying jobs.

import type { Queue } from '../../../../../../openapi/client/types.gen.ts'
import { sendJson } from '../../api/request.ts'
import { useAsyncAction } from '../../parts/action.ts'
import { formatCount } from '../../parts/format.ts'
import { ErrorNotice } from '../../parts/notice.tsx'
import { queuePath } from '../queue-paths.ts'

export function RetryNowButton({ queue, onDone }: { queue: Queue; onDone: () => void }) {
  const retry = useAsyncAction(() => sendJson('POST', `${queuePath(queue)}/retry`, {}).then(onDone))
  return (
    <div class="tools">
      <button type="button" class="primary" disabled={retry.isBusy} onClick={retry.run}>
        Retry all now ({formatCount(queue.waiting)})
      </button>
      <ErrorNotice error={retry.error} />
    </div>
  )
}
