// The broker as front ends see it. They write records and change topics only through this module's operations.

import type { Broker as CoreBroker } from '../../core/broker/index.ts'

export type Broker = Omit<CoreBroker, 'submit' | 'trim' | 'openProduce' | 'produceBatches'>

/** Restores the hidden methods. The module does not export it. */
export function coreOf(broker: Broker): CoreBroker {
  return broker as CoreBroker
}
