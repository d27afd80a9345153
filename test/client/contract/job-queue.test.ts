// Checks the promises of the job guides for `JobQueue`.

import { join } from 'node:path'
import { describeContract } from './harness.ts'

await describeContract(join(import.meta.dir, 'job-queue-promises.ts'), ({ transport }) => transport === 'poll')
