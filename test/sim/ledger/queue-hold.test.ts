// `keep: queues` in a cluster with faults, under each cleanup policy.

import { expect, test } from 'bun:test'
import { runBackupSim } from '../cluster/backup/run.ts'
import { runClusterSim } from '../cluster/cluster.ts'
import { QUEUE_CLEANUPS } from '../cluster/kept-job-clients.ts'

test.each([...QUEUE_CLEANUPS])('a cluster under faults keeps the unfinished jobs with cleanup=%s', (queueCleanup) => {
  expect(runClusterSim(2, { keptJobs: 'run', queueCleanup }).failure).toBeNull()
})

test('the jobs that compaction has spared run after a restore', () => {
  expect(runBackupSim(2, { keptJobs: 'leave', queueCleanup: 'keys' }).failure).toBeNull()
})

test('the simulation finds a retention that ignores the queues', () => {
  const { failure } = runClusterSim(2, { keptJobs: 'run', queueCleanup: 'delete', bug: 'expire-held-jobs' })
  expect(failure).toContain('L2')
})
