// Tests `naru demo`, which runs a temporary cluster with sample traffic.

import { afterAll, expect, test } from 'bun:test'
import { mkdirSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { binaryPath, createScratchFolder, pollUntilTrue, waitUntil } from '../../support/broker-process.ts'
import { WireClient } from '../../support/kafka/wire-client.ts'

const { folder, remove } = createScratchFolder('demo')
afterAll(remove)

function startDemo(name: string, flags: string[]) {
  const temporary = join(folder, name)
  mkdirSync(temporary)
  const env = { ...process.env, TMPDIR: temporary, NARU_DATA: join(temporary, 'real-data'), NARU_ACCESS: 'required' }
  const child = Bun.spawn([binaryPath(), 'demo', ...flags], { env, stdout: 'pipe', stderr: 'pipe' })
  const demo = { child, temporary, output: '' }
  void (async () => {
    for await (const chunk of child.stdout) demo.output += new TextDecoder().decode(chunk)
  })()
  return demo
}

test('demo --chaos shows a failing job and push, kills a broker and loses no record, and Ctrl-C stops the brokers and removes their data', async () => {
  const demo = startDemo('chaos', ['--port', '0', '--kafka-port', '0', '--chaos'])
  try {
    const afterRestart = /Restarted broker 2\n[^]*read back [1-9]\d*  lost 0  consumed [1-9]\d*  jobs done [1-9]/
    await pollUntilTrue(Date.now() + 90_000, async () => afterRestart.test(demo.output) || demo.child.exitCode !== null)
    expect(demo.output).toMatch(afterRestart)
    expect(demo.output).not.toMatch(/lost [1-9]/)
    using kafka = WireClient.connect(Number(/Kafka: +127\.0\.0\.1:(\d+)/.exec(demo.output)![1]))
    expect((await kafka.send('ApiVersions', {}, 0)).errorCode).toBe(0)
    const page = await fetch(/Console: +(\S+)/.exec(demo.output)![1], { headers: { accept: 'text/html' } })
    expect([page.status, page.headers.get('content-type')]).toEqual([200, expect.stringContaining('text/html')])
    const queues = `${page.url}v1/topics/orders/queues`
    for (const [queue, failure] of [
      ['emails', /"detail":"Error: the mailbox does not exist\\n +at /],
      ['shipping', /"status":422.*has no shipping address/],
    ] as const) {
      await pollUntilTrue(Date.now() + 60_000, async () =>
        failure.test(await (await fetch(`${queues}/${queue}/attempts?outcome=failed`)).text()),
      )
    }
    for (const path of [
      'topics/results/keys/orders:emails:order-2',
      'topics/last-orders/keys/ann',
      'schedules/reports.sales',
      ...[0, 1, 2].map((partition) => `topics/orders/partitions/${partition}/records/0`),
    ])
      await pollUntilTrue(Date.now() + 60_000, async () => (await fetch(`${page.url}v1/${path}`)).ok)
  } finally {
    demo.child.kill('SIGINT')
  }
  expect(await demo.child.exited).toBe(130)
  expect(readdirSync(demo.temporary)).toEqual([])
  for (const url of /Brokers: +(.+)/.exec(demo.output)![1].split(', ')) {
    const isDown = () =>
      fetch(`${url}/healthz`).then(
        () => false,
        () => true,
      )
    await waitUntil(isDown)
  }
})

test('demo reports an error if its port is in use and leaves no temporary files behind', async () => {
  using other = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => new Response() })
  const { child, temporary } = startDemo('taken', ['--port', String(other.port)])
  expect(await child.stderr.text()).toMatch(new RegExp(`^naru: broker 1 did not start: .*${other.port}.*\\n$`))
  expect(await child.exited).toBe(1)
  expect(readdirSync(temporary)).toEqual([])
})
