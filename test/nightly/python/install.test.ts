// Installs the Python client as its guide says, and runs the guide's programs against three brokers with TLS and narrow
// keys. The git URL installs the last commit.

import { $ } from 'bun'
import { expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buildWheel } from '../../../scripts/packaging/python-wheel.ts'
import { TestCertificateAuthority } from '../../e2e/http/certificate-authority.ts'
import { binaryPath, createScratchFolder, pollUntilTrue, runCli } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { readDocExample, readDocExampleOutput } from '../../support/doc-examples.ts'
import { installInNewEnvironment } from '../../support/python.ts'

const SOURCES = {
  wheel: buildWheel,
  'git URL': async () => `git+file://${join(import.meta.dir, '../../..')}#subdirectory=src/client-python`,
}
const GRANTS = {
  producer: 'producer:orders',
  history: 'reader:orders',
  consumer: 'consumer:orders:billing',
  worker: 'handler:orders:ship',
}

test.each(Object.entries(SOURCES))(
  "the %s installs a client that runs the guide's programs",
  async (_, findSource) => {
    await using cleanup = new AsyncDisposableStack()
    const { folder } = cleanup.adopt(createScratchFolder('python-install'), ({ remove }) => remove())
    const python = await installInNewEnvironment(folder, await findSource(folder))
    const authority = await TestCertificateAuthority.make(folder, 'ca')
    const { cert, key } = await authority.sign('broker', 'broker')
    const adminFile = join(folder, 'admin.key')
    writeFileSync(adminFile, (await runCli(['key', 'new'])).out, { mode: 0o600 })
    const flags = ['--tls-cert', cert, '--tls-key', key, '--tls-ca', authority.path, '--admin-key-file', adminFile]
    const cluster = cleanup.adopt(new ClusterProcesses(flags, {}, authority.path), (started) => started.end())
    for (const id of [1, 2, 3]) await cluster.startBroker(id)
    const env = { NARU_SERVER: cluster.up.map((id) => cluster.urlOf(id)).join(), NARU_CA: authority.path }
    const naru = (...args: string[]) => $`${binaryPath()} ${args} --key-file ${adminFile}`.env(env).text()
    await naru('topic', 'create', 'orders')
    await naru('queue', 'create', 'orders', 'ship')

    for (const [name, grant] of Object.entries(GRANTS)) {
      await Bun.write(join(folder, `${name}.key`), await naru('key', 'create', name, '--grant', grant))
      await Bun.write(join(folder, `${name}.py`), readDocExample(`python-${name}`))
      const output = join(folder, `${name}.out`)
      const child = Bun.spawn([python, `${name}.py`], {
        cwd: folder,
        env: { ...env, NARU_KEY_FILE: `${name}.key` },
        stdout: Bun.file(output),
      })
      cleanup.defer(() => child.kill('SIGKILL'))
      const expected = readDocExampleOutput(`python-${name}`)
      await pollUntilTrue(Date.now() + 90_000, async () => Bun.file(output).size >= expected.length)
      if (name === 'consumer' || name === 'worker') child.kill('SIGTERM')
      expect([name, await child.exited, await Bun.file(output).text()]).toEqual([name, 0, expected])
    }
    expect(JSON.parse(await naru('queue', 'describe', 'orders', 'ship', '--json'))).toMatchObject({ completed: 2 })
  },
  600_000,
)
