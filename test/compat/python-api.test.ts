// A program that was written for the Python client of the latest release can make the same calls with this build's client.

import { $ } from 'bun'
import { afterAll, expect } from 'bun:test'
import { join } from 'node:path'
import { createScratchFolder } from '../support/broker-process.ts'
import { PYTHON, PYTHON_CLIENT } from '../support/python.ts'
import { LATEST_RELEASE } from '../support/releases.ts'
import { testRequiring } from '../support/requirements.ts'

const { folder, remove } = createScratchFolder('python-api')

afterAll(remove)

const describeApi = async (client: string): Promise<string[]> =>
  (await $`${PYTHON} ${join(import.meta.dir, 'meaning/python_api.py')} ${client}`.text()).split('\n')

testRequiring('git history', 'python venv')(
  `the Python client keeps the exports, members and parameters of release ${LATEST_RELEASE.version}`,
  async () => {
    await $`git -C ${PYTHON_CLIENT} archive ${LATEST_RELEASE.commit} naru_client | tar -x -C ${folder}`
    const [released, current] = [await describeApi(folder), new Set(await describeApi(PYTHON_CLIENT))]
    expect(released).toContain('Producer has send')
    expect(released.filter((promise) => !current.has(promise))).toEqual([])
  },
)
