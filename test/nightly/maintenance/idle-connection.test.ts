// A connection that stays idle through the notice cannot be asked to reconnect. The broker closes it, and a request that
// crosses the close is reset. A paused balancer makes that moment as long as a busy machine can.

import { SQS } from '@aws-sdk/client-sqs'
import { expect } from 'bun:test'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import { findFreePort } from '../../support/free-port.ts'
import { testRequiring } from '../../support/requirements.ts'

const NOTICE_MS = 4_000

testRequiring('haproxy')('an SQS client with a short idle timeout avoids the reset of a stop (local)', async () => {
  await using stack = new AsyncDisposableStack()
  const { folder } = stack.adopt(createScratchFolder('idle-connection'), ({ remove }) => remove())
  const start = async (name: string): Promise<BrokerProcess> => {
    const options = { data: join(folder, name), flags: ['--stop-notice-ms', `${NOTICE_MS}`] }
    return stack.adopt(await BrokerProcess.start(options), (one) => one.kill())
  }
  const [stopping, staying] = [await start('stopping'), await start('staying')]
  const port = findFreePort()
  const config = ['listen naru', 'mode tcp', `bind 127.0.0.1:${port}`, 'option httpchk GET /readyz']
  config.push(`server a 127.0.0.1:${stopping.port} check inter 200ms`, `server b 127.0.0.1:${staying.port} backup`)
  await Bun.write(join(folder, 'haproxy.cfg'), `${config.join('\n  ')}\n`)
  const proxy = Bun.spawn(['haproxy', '-db', '-f', join(folder, 'haproxy.cfg')], { stderr: 'ignore' })
  stack.defer(() => proxy.kill('SIGKILL'))
  const endpoint = `http://127.0.0.1:${port}`
  await waitUntil(async () => (await fetch(`${endpoint}/readyz`)).ok)

  const credentials = { accessKeyId: 'any', secretAccessKey: 'any' }
  const clients = [{}, { requestHandler: { httpAgent: { timeout: NOTICE_MS / 4 } } }].map((options) =>
    stack.adopt(new SQS({ endpoint, region: 'local', credentials, maxAttempts: 1, ...options }), (one) =>
      one.destroy(),
    ),
  )
  const callAll = () =>
    Promise.all(
      clients.map((sqs) =>
        sqs.listQueues({}).then(
          () => 'ok',
          ({ code }) => code,
        ),
      ),
    )
  expect(await callAll()).toEqual(['ok', 'ok'])

  const exited = stopping.stop()
  await Bun.sleep(NOTICE_MS / 2)
  proxy.kill('SIGSTOP')
  await exited
  const calls = callAll()
  await Bun.sleep(NOTICE_MS / 4)
  proxy.kill('SIGCONT')
  expect(await calls).toEqual(['ECONNRESET', 'ok'])
})
