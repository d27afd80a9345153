export { PeriodicTask } from './periodic-task.ts'
export { type Expirable, type TimerHandle, Timers } from './timers.ts'
