export { type Timed, type TimerHandle, Timers } from './timers.ts'
