// Cancels jobs by their id, and continues the broker's search until it is complete.

import type { JobCancel, JobCancellation } from '../../openapi/client/index.ts'

export async function cancelJobById(
  id: string,
  all: boolean,
  send: (body: JobCancel) => Promise<JobCancellation>,
): Promise<JobCancellation> {
  let { before, ...result } = await send({ id, all })
  while (before !== undefined) {
    const { before: rest, ...next } = await send({ id, all, before })
    const count = (result.count ?? 0) + (next.count ?? 0)
    result = {
      ...(result.isCancelled || (next.job === null && !next.isCancelled) ? result : next),
      ...(all && { count }),
    }
    before = rest
  }
  return result
}
