// Tests the settings endpoint: it reports the source of each setting, works through another broker, and never reveals a
// secret.

import { expect, test } from 'bun:test'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { SETTINGS } from '../../../src/edge/config.ts'
import type { SettingsView } from '../../../src/edge/wire/index.ts'
import { version } from '../../../package.json'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

test("GET /v1/settings returns another broker's settings with their sources and redacts secrets", async () => {
  const cluster = new ClusterProcesses()
  try {
    const file = join(cluster.folder, 'config.json')
    writeFileSync(file, JSON.stringify({ rack: 'file', slowMs: 1_000, hosts: ['a.example', 'b.example'] }))
    const flags = ['--config', file, '--rack', 'flag', '--otlp-endpoint', 'http://ann:hun@ter2@127.0.0.1:1']
    const one = await cluster.startBroker(1)
    const two = await cluster.startBroker(2, flags, undefined, { NARU_RACK: 'variable', NARU_SLOW_MS: '30000' })
    await cluster.settled(1)

    const told = await one.call<SettingsView>('GET', '/v1/settings?broker=2')
    expect(told).toMatchObject({ broker: 2, build: { version, bun: Bun.version } })
    expect(told.settings.map(({ name }) => name)).toEqual(Object.keys(SETTINGS))
    expect(Object.fromEntries(told.settings.map((setting) => [setting.name, setting]))).toMatchObject({
      rack: { flag: '--rack', value: 'flag', source: 'flag' },
      slowMs: { variable: 'NARU_SLOW_MS', value: '30000', defaultValue: '30000', source: 'variable' },
      hosts: { value: 'a.example,b.example', defaultValue: '', source: 'file' },
      http2: { value: 'true', source: 'default' },
      clusterSecretFile: { value: join(cluster.folder, 'secret') },
      otlpEndpoint: { value: 'http://***@127.0.0.1:1' },
    })
    const said = JSON.stringify(told) + two.output
    expect(two.output).toContain('--otlp-endpoint http://***@127.0.0.1:1')
    expect(said).not.toContain('ter2')
    expect(said).not.toContain(readFileSync(join(cluster.folder, 'secret'), 'utf8'))

    expect(await one.call('GET', '/v1/settings')).toMatchObject({ broker: 1 })
    expect((await fetch(`${one.url}/v1/settings?broker=3`)).status).toBe(404)
  } finally {
    await cluster.end()
  }
})

test('a broker redacts the password and query of the trace collector URL in the log, also when traces are lost', async () => {
  const { folder, remove } = createScratchFolder('settings')
  const flags = ['--otlp-endpoint', 'http://ann:hunter2@127.0.0.1:1/in?key=hunter3', '--trace-ratio', '1']
  const broker = await BrokerProcess.start({ data: folder, flags })
  try {
    await broker.call('POST', '/v1/topics/traced/records', { value: 1 })
    await pollUntilTrue(Date.now() + 30_000, async () => broker.output.includes('traces-lost'))
    expect(broker.output).toContain('"collector":"http://***@127.0.0.1:1/in?***"')
    expect(broker.output + JSON.stringify(await broker.call('GET', '/v1/settings'))).not.toContain('hunter')
  } finally {
    await broker.kill()
    remove()
  }
})
