// The broker as front ends see it. They write records, plan, and change topics and queues only through
// this module's operations.

import type { Broker as CoreBroker } from '../../core/broker/index.ts'

export type Broker = Omit<CoreBroker, 'submit' | 'trim' | 'openProduce' | 'produceBatches' | 'changes' | 'queues'> & {
  readonly changes: {
    readonly survey: Pick<CoreBroker['changes']['survey'], 'hasKafkaListener' | 'hasLocalKafkaListener'>
    readonly adopter: Pick<CoreBroker['changes']['adopter'], 'preview' | 'adopt'>
  }
  readonly queues: Omit<CoreBroker['queues'], 'put' | 'setOrder' | 'setPaused' | 'purge' | 'delete'>
}

/** Restores the hidden methods. The module does not export it. */
export function coreOf(broker: Broker): CoreBroker {
  return broker as CoreBroker
}
