// Checks the promises of the TypeScript client guide for the producer and the consumer.

import { join } from 'node:path'
import { describeContract } from './harness.ts'

await describeContract(join(import.meta.dir, 'client-promises.ts'))
