// Runs the SQS tests in the source packages of moto and kombu. The broker is open, because the tests have fixed
// credentials.

import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { ClientProgram } from './client-programs.ts'

// The other files of moto's SQS folder test its own server, IAM, CloudFormation, Lambda and multiple accounts.
test.each([
  ['moto', 'tests', 'tests/test_sqs/test_sqs.py tests/test_sqs/test_sqs_message_attributes.py'],
  ['kombu', 't', 't/integration/test_sqs.py'],
])('the SQS tests of %s pass, apart from the expected failures', async (suite, tests, files) => {
  const { folder, remove } = createScratchFolder(suite)
  // Some of moto's tests expect this address in queue URLs. The port is free, because the namespace is private.
  const endpoint = 'http://localhost:5000'
  const broker = await BrokerProcess.start({ data: join(folder, 'data'), flags: ['--port', '5000'] })
  const script = `
    version=$(sed -n 's/^${suite}==//p' "$PYTHONPATH/requirements.txt")
    tar xzf "$NARU_SQS_TOOLS/src/${suite}-$version.tar.gz" --strip-components 1 $(dirname ${files} | sort -u | sed "s|^|${suite}-$version/|") ${suite}-$version/${tests}/__init__.py
    exec python -m pytest -p outside_suites -q --tb=line --show-capture=no --disable-warnings --timeout 120 -o 'python_classes=test_* Test*' ${files}`
  const pytest = new ClientProgram(script, folder, {
    PYTHONPATH: import.meta.dir,
    SQS_SUITE: suite,
    SQS_HOST: '127.0.0.1',
    SQS_PORT: String(broker.port),
    TEST_SERVER_MODE: 'true',
    TEST_SERVER_MODE_ENDPOINT: endpoint,
    MOTO_CALL_RESET_API: 'false',
    AWS_ENDPOINT_URL: endpoint,
    AWS_ACCESS_KEY_ID: 'test',
    AWS_SECRET_ACCESS_KEY: 'test',
    AWS_DEFAULT_REGION: 'us-east-1',
  })
  try {
    const summary = (await pytest.output()).trim().split('\n').at(-1)
    console.log(`${suite}: ${summary}`)
    expect(summary).toMatch(/\d+ passed/)
  } finally {
    await pytest.end()
    await broker.kill()
    remove()
  }
})
