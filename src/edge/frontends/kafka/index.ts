export { type KafkaAddresses, KafkaListener } from './listener.ts'
