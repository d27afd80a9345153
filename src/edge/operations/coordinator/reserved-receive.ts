// Receives jobs within a memory reservation, for every transport.
//
// A waiting receive holds nothing. When the coordinator has found jobs, it asks for their memory before it leases them.
// If there is none, it leases nothing and ends the receive. The receive then waits for its turn, and starts again with
// the memory in hand. A shortage therefore starts no lease and costs no attempt.

import type { MemoryReservation } from '../../../core/foundation/base/index.ts'
import { JOB_COPIES, type QueueReceiveRequest, type QueueService } from '../../../core/services/queues/index.ts'
import { PARSE_TURN_BYTES_MIN, waitForParseTurn } from '../../wire/index.ts'

type Reply = Awaited<ReturnType<QueueService['settleAndReceive']>>

/**
 * Calls `receive` until it returns jobs, fails, or has waited for them in vain. `memory` then covers the jobs.
 * `startWait` returns the test for abandoning the wait for memory, in which case `lacksMemory` is true.
 */
export async function receiveWithinMemory(
  memory: MemoryReservation,
  topic: string,
  request: QueueReceiveRequest,
  receive: (request: QueueReceiveRequest, isFirst: boolean) => Promise<Reply>,
  startWait: () => () => boolean,
): Promise<{ reply: Reply; lacksMemory: boolean }> {
  const { clock } = memory.pool
  const wait = { isCancelled: false }
  const onPark = (end: () => void): void =>
    request.onPark(() => {
      wait.isCancelled = true
      end()
    })
  let settled: Pick<Reply, 'lost' | 'cancelled'> | null = null
  let isOver: (() => boolean) | null = null
  memory.release()
  memory.topic = topic
  let hasTurn: boolean = false
  for (;;) {
    const asked: { isOpen: boolean; lackingBytes: number; isAny: boolean } = {
      isOpen: true,
      lackingBytes: 0,
      isAny: hasTurn,
    }
    const reserve = (bytes: number): boolean => {
      // The coordinator may ask just after the receive was cancelled.
      if (!asked.isOpen) return false
      asked.isAny = true
      if (bytes === 0) memory.release()
      asked.lackingBytes = memory.tryGrow(bytes) ? 0 : bytes
      return asked.lackingBytes === 0
    }
    const bytesMax = Math.max(1, Math.min(request.bytesMax, Math.floor(memory.roomBytes / JOB_COPIES)))
    const deadlineMs = hasTurn ? clock.monotonic() : request.deadlineMs
    const result = await receive({ ...request, bytesMax, deadlineMs, onPark, reserve }, settled === null)
    asked.isOpen = false
    const reply: Reply = settled === null ? result : { ...result, ...settled }
    if (reply.kind !== 'delivery' || reply.parts.length > 0) {
      // One commit can complete many large deliveries, which must not all be encoded in one tick.
      if (memory.bytes >= JOB_COPIES * PARSE_TURN_BYTES_MIN) await waitForParseTurn()
      return { reply, lacksMemory: false }
    }
    settled = { lost: reply.lost, cancelled: reply.cancelled } as Pick<Reply, 'lost' | 'cancelled'>
    memory.release()
    hasTurn = asked.lackingBytes > 0
    if (wait.isCancelled || (!hasTurn && (!asked.isAny || clock.monotonic() >= request.deadlineMs)))
      return { reply, lacksMemory: false }
    if (!hasTurn) continue
    const isAbandoned = (isOver ??= startWait())
    const isReserved = await memory.wait(asked.lackingBytes, () => wait.isCancelled || isAbandoned())
    if (!isReserved || wait.isCancelled) return { reply, lacksMemory: !wait.isCancelled }
  }
}
