// All promises for the producer, the consumer and the worker. They are one list so that they share the brokers of each cell.

import { GROUP_PROMISES } from './group-promises.ts'
import { PRODUCER_PROMISES } from './producer-promises.ts'
import { READER_PROMISES } from './reader-promises.ts'
import { WORKER_PROMISES } from './worker-promises.ts'

export const PROMISES = [...PRODUCER_PROMISES, ...READER_PROMISES, ...GROUP_PROMISES, ...WORKER_PROMISES]
