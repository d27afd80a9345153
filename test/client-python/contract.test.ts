// Runs the Python client's tests, which port the promises of `test/client/contract`, against brokers that require keys.
// With NARU_CONTRACT set, it adds the tests that are marked `nightly`, and a cluster. PYTEST_ADDOPTS can select tests.

import { $ } from 'bun'
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { version } from '../../package.json'
import { SecuredBrokers } from '../client/contract/harness.ts'
import { createScratchFolder } from '../support/broker-process.ts'
import { PYTHON, PYTHON_CLIENT } from '../support/python.ts'
import { testRequiring } from '../support/requirements.ts'

const IS_NIGHTLY = process.env['NARU_CONTRACT'] !== undefined

test('the Python package has the version of the broker', async () => {
  expect(await Bun.file(join(PYTHON_CLIENT, 'pyproject.toml')).text()).toContain(`\nversion = "${version}"\n`)
})

for (const deployment of IS_NIGHTLY ? (['standalone', 'cluster'] as const) : (['standalone'] as const)) {
  testRequiring('python venv')(
    `the Python client keeps its promises (${deployment})`,
    async () => {
      await using cleanup = new AsyncDisposableStack()
      const { folder } = cleanup.adopt(createScratchFolder('python'), ({ remove }) => remove())
      const { urls } = cleanup.adopt(await SecuredBrokers.start(deployment, folder), (brokers) => brokers.end())
      const selection = IS_NIGHTLY ? [] : ['-m', 'not nightly']
      const { exitCode, stdout, stderr } = await $`${PYTHON} -m pytest -q --basetemp ${folder}/tests ${selection}`
        .cwd(import.meta.dir)
        .env({ ...process.env, NARU_SERVER: urls.join(), NARU_KEY_FILE: join(folder, 'admin.key') })
        .quiet()
        .nothrow()
      expect(exitCode, `${stdout}${stderr}`).toBe(0)
    },
    900_000,
  )
}
