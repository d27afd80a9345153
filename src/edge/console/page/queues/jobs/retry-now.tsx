// The button that ends the backoff of all retrying jobs.

import type { Queue } from '../../../../../../openapi/client/types.gen.ts'
import { sendJson } from '../../api/request.ts'
import { ConfirmButton } from '../../parts/confirm-button.tsx'
import { formatCount, formatCountWithNoun } from '../../parts/format.ts'
import { queuePath } from '../queue-paths.ts'

export function RetryNowButton({ queue, onDone }: { queue: Queue; onDone: () => void }) {
  const retry = (): Promise<void> => sendJson('POST', `${queuePath(queue)}/retry`, {}).then(onDone)
  return (
    <div class="tools">
      <ConfirmButton label={`Retry all now (${formatCount(queue.waiting)})`} isPrimary action="Retry jobs" act={retry}>
        This ends the retry delay of <strong>{formatCountWithNoun(queue.waiting, 'job')}</strong>.
      </ConfirmButton>
    </div>
  )
}
