// Tests that `naru doctor` detects faults injected into the broker settings, the host and remote brokers.

import { afterAll, expect, test } from 'bun:test'
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { testRequiring } from '../../support/requirements.ts'
import { TestCertificateAuthority } from '../http/certificate-authority.ts'

const { folder, remove } = createScratchFolder('doctor')
afterAll(remove)

/** Runs `naru doctor` and returns the state and finding of each check, keyed by check name. */
async function runDoctor(args: readonly string[], environment = {}): Promise<Record<string, string>> {
  const env = { ...process.env, NARU_SERVER: 'http://127.0.0.1:1', ...environment }
  const child = Bun.spawn([binaryPath(), 'doctor', '--json', ...args], { env, stderr: 'inherit' })
  const { checks } = (await child.stdout.json()) as { checks: { check: string; state: string; found: string }[] }
  await child.exited
  return Object.fromEntries(checks.map(({ check, state, found }) => [check, `${state}: ${found}`]))
}

/** Runs `naru doctor` with a config file. The data directory cannot be created, which skips the disk checks. */
function runDoctorWithSettings(settings: object, args: readonly string[] = []): Promise<Record<string, string>> {
  const file = join(folder, 'naru.json')
  writeFileSync(file, JSON.stringify({ data: '/dev/null/data', ...settings }))
  return runDoctor(['--config', file, ...args])
}

testRequiring('openssl')(
  'doctor reports invalid settings, world-readable secrets, bad certificates, used ports and unresolvable hosts',
  async () => {
    expect(await runDoctorWithSettings({ prot: 1 })).toMatchObject({ settings: 'fail: invalid' })
    const authority = await TestCertificateAuthority.make(folder, 'ca')
    const [ending, other] = [await authority.sign('ending', 'broker', 3), await authority.sign('other', 'broker')]
    const clusterSecretFile = join(folder, 'secret')
    writeFileSync(clusterSecretFile, 'a secret of the cluster')
    chmodSync(clusterSecretFile, 0o644)
    using stranger = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => new Response('') })
    const faulty = { clusterSecretFile, join: 'localhost:1,nowhere.invalid:1', port: stranger.port }
    expect(await runDoctorWithSettings({ ...faulty, tlsCert: ending.cert, tlsKey: ending.key })).toMatchObject({
      settings: 'ok: valid',
      '--cluster-secret-file': 'warn: world-readable',
      '--tls-key': 'ok: not world-readable',
      certificate: 'warn: 2 days left',
      [`port ${stranger.port}`]: 'fail: in use',
      'name localhost': expect.stringMatching(/^ok: /),
      'name nowhere.invalid': 'fail: does not resolve',
      'data folder': 'fail: /dev/null is not a directory',
    })
    expect(await runDoctorWithSettings({ port: 0, tlsCert: ending.cert, tlsKey: other.key })).toMatchObject({
      certificate: 'fail: unusable',
      'port 0': 'ok: free',
    })
    const broker = await BrokerProcess.start({ data: join(folder, 'data'), readyMs: 60_000 })
    try {
      expect(await runDoctorWithSettings({ port: broker.port })).toMatchObject({
        [`port ${broker.port}`]: 'ok: used by Naru',
      })
    } finally {
      await broker.kill()
    }
  },
)

testRequiring('openssl')(
  'doctor recognises a Naru broker on the configured port even if its CA is not trusted',
  async () => {
    const [own, foreign] = [
      await TestCertificateAuthority.make(folder, 'own'),
      await TestCertificateAuthority.make(folder, 'foreign'),
    ]
    const { cert: tlsCert, key: tlsKey } = await own.sign('served', 'broker')
    const flags = ['--tls-cert', tlsCert, '--tls-key', tlsKey]
    const broker = await BrokerProcess.start({ data: join(folder, 'sealed'), flags, caFile: own.path, readyMs: 60_000 })
    try {
      const found = await runDoctorWithSettings({ port: broker.port, tlsCert, tlsKey }, ['--ca', foreign.path])
      expect(found[`port ${broker.port}`]).toBe('ok: used by Naru')
    } finally {
      await broker.kill()
    }
  },
)

test('doctor warns about an unsynchronised clock, a broker with clock skew and an unreachable broker', async () => {
  const programs = join(folder, 'bin')
  mkdirSync(programs)
  writeFileSync(join(programs, 'timedatectl'), '#!/bin/sh\necho no\n', { mode: 0o755 })
  const brokers: { id: number; address: string }[] = [{ id: 3, address: 'http://127.0.0.1:1' }]
  const serve = (broker: number, aheadMs: number) =>
    Bun.serve({
      port: 0,
      fetch: () =>
        Response.json({
          status: 'ok',
          clusterStatus: 'ok',
          findings: [],
          causes: [],
          broker,
          brokers,
          now: new Date(Date.now() + aheadMs),
        }),
    })
  using first = serve(1, 0)
  using second = serve(2, 3_600_000)
  brokers.push({ id: 2, address: second.url.href })
  expect(await runDoctor(['--server', first.url.href], { PATH: `${programs}:${process.env['PATH']}` })).toMatchObject({
    'clock synchronised': 'warn: no',
    'broker 1': expect.stringMatching(/^ok: responds in [\d.]+ ms$/),
    'clock of broker 1': 'ok: in sync',
    'clock of broker 2': expect.stringMatching(/^warn: 3[56]\d\d\.\d s ahead$/),
    'broker 3': 'warn: unreachable',
  })
})

test('doctor prints the notice of a limit that is nearly reached', async () => {
  const broker = await BrokerProcess.start({ data: join(folder, 'near'), readyMs: 60_000 })
  try {
    await broker.call('PUT', '/v1/topics/t', {})
    await Promise.all(Array.from({ length: 80 }, (_, i) => broker.call('PUT', `/v1/topics/t/webhooks/w${i}`, {})))
    await pollUntilTrue(Date.now() + 60_000, async () =>
      JSON.stringify(await broker.call('GET', '/v1/health')).includes('limit-near'),
    )
    const { out } = await broker.cli('doctor', '--data', '/dev/null/data')
    expect(out).toMatch(/Topic t has 80 of at most 100 webhooks.*limit-near.*Delete unused webhooks/s)
  } finally {
    await broker.kill()
  }
})
