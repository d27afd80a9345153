// Builds and installs the programs that several test files share. A file would otherwise do so within its own timeout,
// while it competes with the other files for the cores.

import { S3Server } from '../../test/e2e/archive/s3-server.ts'
import { isAvailable } from '../../test/support/host.ts'
import { PYTHON } from '../../test/support/python.ts'
import { releasedBinary } from '../../test/support/released.ts'
import { LATEST_RELEASE, TOO_OLD_RELEASE } from '../../test/support/releases.ts'

async function buildReleases(): Promise<void> {
  for (const { commit } of [TOO_OLD_RELEASE, LATEST_RELEASE]) await releasedBinary(commit)
}

const tasks: Promise<unknown>[] = []
if (isAvailable('git history')) tasks.push(buildReleases())
if (isAvailable('python venv')) tasks.push(S3Server.install(), Bun.$`${PYTHON} --version`)
await Promise.all(tasks)
