// Builds the requests of a transactional producer.

import { encodeBatch } from './batches.ts'
import { produceRequest, type Request } from './wire-client.ts'

export interface Session {
  readonly transactionalId: string
  readonly producerId: number
  readonly producerEpoch: number
}

export function addPartitionsRequest(
  session: Session,
  name: string,
  partitions: number[],
): Request<'AddPartitionsToTxn'> {
  return {
    v3AndBelowTransactionalId: session.transactionalId,
    v3AndBelowProducerId: session.producerId,
    v3AndBelowProducerEpoch: session.producerEpoch,
    v3AndBelowTopics: [{ name, partitions }],
  }
}

export function transactionalProduceRequest(
  session: Session,
  topic: string,
  values: readonly string[],
  { partition = 0, sequence = 0 },
): Request<'Produce'> {
  const { transactionalId } = session
  return { ...produceRequest(topic, encodeBatch(values, { ...session, sequence }), partition), transactionalId }
}

/** Returns the first error code at any depth of a response, or 0. */
export function firstError(response: object): { errorCode: number } {
  return { errorCode: Number(/rrorCode":(-?[1-9]\d*)/.exec(JSON.stringify(response))?.[1] ?? 0) }
}
