export { type Expirable, type TimerHandle, Timers } from './timers.ts'
