export { Broker } from './broker.ts'
export type { BrokerSettings } from './options.ts'
export { CLOCK_SKEW_MAX_MS } from '../cluster/membership/index.ts'
