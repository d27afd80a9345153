export { Broker } from './broker.ts'
export type { BrokerSettings } from './start.ts'
