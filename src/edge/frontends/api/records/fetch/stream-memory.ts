// Makes a streamed response wait for memory.

import type { DataPathDeps } from '../../../../http/index.ts'
import type { FetchResponseBuilder } from './fetch-response-builder.ts'
import type { LineResponseStream } from './line-stream.ts'

/** Waits for as long as the stream is open. Its client gets heartbeats meanwhile. */
export async function waitForStreamMemory(
  { broker, heartbeatMs, responseMemory }: DataPathDeps,
  gathering: FetchResponseBuilder,
  lines: LineResponseStream,
): Promise<void> {
  let beatAtMs = broker.monotonicMs() + heartbeatMs
  const isReserved = await gathering.waitForMemory(() => {
    if (broker.monotonicMs() >= beatAtMs) {
      beatAtMs += heartbeatMs
      lines.writeHeartbeat()
    }
    return lines.isClosed || responseMemory.isStopping
  })
  if (!isReserved) lines.close()
}
