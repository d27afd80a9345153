// Explains on standard error why a queue does less than its user expects. A hint is omitted if its request fails, because
// the key may lack the permission.

import type { HeldRecords } from '../../../../openapi/client/types.gen.ts'
import { needsIsolation } from '../../../core/services/queues/index.ts'
import type { QueueView } from '../../wire/index.ts'
import type { ApiClient } from '../api-client.ts'
import { warn } from '../output.ts'

/** Names the command for the jobs that a retry or a redrive does not cover. Call it if the command has found none. */
export async function hintAtOtherFailedJobs(api: ApiClient, path: string, action: 'retry' | 'redrive'): Promise<void> {
  const view = await api.call<QueueView>('GET', path).catch(() => null)
  if (view === null) return
  const { topic, queue, dead, waiting } = view
  if (action === 'retry' && dead > 0)
    warn(`a retry skips dead jobs, and the queue has ${dead}. To run them, use naru queue redrive ${topic} ${queue}`)
  if (action === 'redrive' && waiting > 0)
    warn(
      `a redrive skips retrying jobs, and the queue has ${waiting}. To run them now, use naru queue retry ${topic} ${queue}`,
    )
}

/** Names `redeliverAlone` if it applies to the first job that awaits another delivery. */
export async function hintAtIsolatedJobs(api: ApiClient, path: string, view: QueueView): Promise<void> {
  if (!view.redeliverAlone || view.ready + view.waiting === 0) return
  const state = view.ready > 0 ? 'ready' : 'waiting'
  const held = await api.call<HeldRecords>('GET', `${path}/records?state=${state}&limit=1`).catch(() => null)
  if (held?.records.some(({ attempts, reason = null }) => needsIsolation({ attempts, reason }, view)) !== true) return
  warn(
    'some jobs have lost their leases, and may have crashed a worker. Because of redeliverAlone, a worker runs such ' +
      'jobs one at a time. If their leases were only too short, run ' +
      `naru queue create ${view.topic} ${view.queue} --no-redeliver-alone`,
  )
}
